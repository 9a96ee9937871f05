"""Process facilities: event loop, clocks, control socket, metrics and the data directory."""
