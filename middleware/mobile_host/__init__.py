"""The agent's protocol, without input or output. `mh_agent` and the simulator drive it.

Start with `core.AgentCore`. It combines:

- `attachment`: reaching a station, with `roaming` (which one) and `handshakes` (racing connections).
- `session`: the open session, with `inbox` (incoming), `outbox` (outgoing) and `liveness` (timers).
- `identity`: the host's incarnation.

`effects` is the interface to the driver, and `state` defines what is durable.
"""
