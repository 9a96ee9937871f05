"""Three days of a small fleet with one planted fault, audited on Spark."""
