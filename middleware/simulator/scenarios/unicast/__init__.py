"""The scenario `cmd`: causal unicast (station mail) with crashes, membership changes and restored backups."""
