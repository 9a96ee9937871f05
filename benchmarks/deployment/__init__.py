"""The recommended deployment at full size: three stations, a large fleet, and the bridge."""
