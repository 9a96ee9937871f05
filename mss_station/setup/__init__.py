"""Create a station's directory: found or join a group, back up, restore, and set up a development station."""
