"""The soak of operations: routine administration of thousands of hosts, while stations fail and catch up."""
