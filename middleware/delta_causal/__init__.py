"""Delta-causal delivery of live messages with bounded tags (Yoshimoto et al.). Start with `station`."""
