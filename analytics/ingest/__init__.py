"""Reading and verification of log segments, and their conversion into tables."""
