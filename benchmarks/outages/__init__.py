"""How long each kind of client cannot trade after the leader is paused."""
