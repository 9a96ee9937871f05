"""Custody of mobile hosts: sessions, handoff, retention and expiry (docs/internals/custody.md)."""
