"""Scenarios of the complete system: stations, roaming hosts, operators, and faults in all of them."""
