"""The positions example."""
