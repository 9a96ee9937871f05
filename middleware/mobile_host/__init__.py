"""The agent's protocol, without input or output. `mh_agent` and the simulator drive it.

Start with `core.AgentCore`. It combines:

- `attachment`: reaching a station, with `roaming` (which one) and `handshakes` (racing connections).
- `session`: the open session, with `inbox` (incoming), `outbox` (outgoing) and `liveness` (timers).
- `identity`: the host's incarnation.
- `outcomes`, `parking` and `redelivery`: the records of sent and of received messages that outlive the process.
- `fast_reconnect`: replacing a dead connection within the few seconds of a push.

`effects` is the interface to the driver, and `state` defines what is durable.

Beside each rule that is not obvious, a comment gives a history that goes wrong without it. The TypeScript and Kotlin
cores follow the same rules, and do not repeat those comments. In the examples, (2, 1) is the id of a message: the slot
of the station that accepted it, and its number there.
"""
