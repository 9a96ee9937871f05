"""Links between stations: handshake, liveness and clock comparison."""
