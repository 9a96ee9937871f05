"""Roamcast: exactly-once, causally ordered messaging for mobile clients. Applications start at `roamcast.mh_agent`."""

# This file makes `roamcast` a regular package. Before 3.14, Python does not find a namespace package in a zip file
# that has no entries for its folders, such as a wheel.
