"""The CTP front: a server that answers the library's requests through the Python client."""
