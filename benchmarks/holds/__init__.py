"""The longest time for which a request or command keeps the matching thread."""
