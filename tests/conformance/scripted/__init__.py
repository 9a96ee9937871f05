"""Tests against scripted stations, which send chosen frames and judge those of the agent."""
