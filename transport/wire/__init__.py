"""CBOR codecs of all frames. `transport/wire.cddl` specifies the format.

A frame is a dataclass in `middleware/model/`. Its encoding is declared once, as a `Layout` in the table of its link,
and both the encoder and the strict decoder follow from that:

    host.UP, host.DOWN           agent to station, and station to agent
    peer.PEER                    station to station, including the layouts of `config`, `mail` and `membership`
    join.JOIN, join.JOIN_ANSWER  a joining station to its sponsor, and back

`schema` and `fields` have the field types, and `cbor` the reader underneath. `properties` adds headers to the frames
that carry a message.

To add a frame:

1. Add its rule to `wire.cddl` with an unused kind number, and list the rule in `up-frame`, `down-frame` or
   `peer-frame`. Kind numbers are unique across all links and are never reused.
2. Add the dataclass to `middleware/model/host_frames.py` or `station_frames.py`, and to the union of its link there.
3. Add `Layout(kind, TheFrame, ...)` to the link's table, at the same place as in step 1, with one `Field` for each
   dataclass field.
4. Add an example to `tests/vectors/examples.py`, and run `python -m tests.vectors.examples` to write its golden vector.
5. Handle the frame in the receiving core. For an up frame, add a case to the `match` in `middleware/custody/uplink.py`.
   The frame needs an `epoch` field, which is compared with the session's first. A frame without a case is dropped.
6. Check that the other end accepts the frame (below).
7. Describe it in docs/internals/host-link.md or station-link.md.

`tests/unit/transport/test_wire_contract.py` fails until steps 1 to 4 agree. To extend an existing frame, append a
field with a default value and list it under `added` in the layout, and with `?` in `wire.cddl`. It is omitted at its
default, and older decoders skip it if all added fields together take at most 1 KiB.

The effect of an unknown kind depends on the receiver:

- An agent ignores the frame.
- A station answers an agent with REFUSED `unknown-kind`, which ends the agent's session. After 16 bad frames on one
  connection it bans the host for 60 s.
- A station logs and drops the frame of another station.

The host link grows only by trailing fields, because agents are upgraded later than stations. Its version is
`PROTOCOL_VERSION` in `middleware/model/host_frames.py`, and a station refuses an agent that offers a lower one.

Stations are upgraded all together, so their link can change freely. They exchange `LINK_VERSION`
(`middleware/model/station_frames.py`) in `Link`, and refuse another major version. Raise that number in each release
that changes the link. The layouts of `Link` and `Refusal` never change.
"""
