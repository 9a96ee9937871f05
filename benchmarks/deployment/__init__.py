"""The recommended deployment at full size: three stations with failover, a large fleet, and the bridge."""
