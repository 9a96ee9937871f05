"""Generated histories for the audit: simulated days of real cores, whose applications know every delivery."""
