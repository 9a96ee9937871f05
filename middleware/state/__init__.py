"""The state that all parts of a station core share."""
