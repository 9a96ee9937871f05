"""Listeners, TLS and connection limits, which the relay, the HTTP API and the monitoring ports share."""
