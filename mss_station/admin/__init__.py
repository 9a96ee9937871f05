"""`Admin`, the operator's interface to hosts, host groups, topics and settings. It sends requests to a station."""
