"""The station's sockets to hosts, peers and joining stations."""
