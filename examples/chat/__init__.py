"""A terminal chat with rooms, presence and roaming. client.py is the part to copy."""
