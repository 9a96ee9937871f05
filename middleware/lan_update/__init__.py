"""Replication of the configuration among nodes that halt and recover (Saitoh et al.). Start with `node`."""
