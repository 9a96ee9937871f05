"""The demo example."""
