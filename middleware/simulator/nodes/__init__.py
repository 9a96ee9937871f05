"""Simulated drivers. Each node runs one protocol core, performs its effects, and can crash between any two of them."""
