"""Live positions of roaming vehicles on a web page. vehicle.py is the part to copy."""
