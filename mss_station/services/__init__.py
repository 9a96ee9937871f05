"""Services that run beside the message path: membership, joining, key rotation, configuration changes."""
