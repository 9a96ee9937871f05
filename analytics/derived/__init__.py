"""Relations that the checks share: log entries, sessions, subscriptions and deliveries. All are SQL."""
