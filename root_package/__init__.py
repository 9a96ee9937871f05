"""Roamcast: exactly-once, causally ordered messaging for mobile clients. Applications start at `roamcast.mh_agent`."""
