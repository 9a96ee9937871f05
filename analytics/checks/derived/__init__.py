"""Structures that the checks derive from the tables: sessions, deliveries, subscriptions and membership."""
