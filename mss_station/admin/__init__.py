"""Operator actions on a running or stopped station."""
