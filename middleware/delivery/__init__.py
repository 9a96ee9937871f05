"""Delivery from a station's log to its hosts."""
