"""ZeroMQ sockets with CURVE, authentication and name resolution."""
