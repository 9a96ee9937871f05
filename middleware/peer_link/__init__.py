"""Links between stations: handshake, liveness, clock comparison and PUB/SUB."""
