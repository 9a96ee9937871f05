"""CBOR codecs of all frames. `transport/wire.cddl` specifies the format.

A frame is a dataclass in `middleware/model/`. Its encoding is declared once, as a `Layout` in the table of its link,
and both the encoder and the strict decoder follow from that:

    host.UP, host.DOWN           agent to station, and station to agent
    peer.PEER                    station to station, including the layouts of `config`, `mail` and `membership`
    join.JOIN, join.JOIN_ANSWER  a joining station to its sponsor, and back

`schema` and `fields` have the field types, and `cbor` the reader underneath.

To add a frame:

1. Add its rule to `wire.cddl` with an unused kind number, and list the rule in `up-frame`, `down-frame` or
   `peer-frame`. Kind numbers are unique across all links and are never reused.
2. Add the dataclass to `middleware/model/host_frames.py` or `station_frames.py`, and to the union of its link there.
3. Add `Layout(kind, TheFrame, ...)` to the link's table, at the same place as in step 1, with one `Field` for each
   dataclass field.
4. Add an example to `tests/vectors/examples.py`, and run `python -m tests.vectors.examples` to write its golden vector.
5. Handle the frame in the receiving core, and describe it in docs/reference/host-link.md or station-link.md.

`tests/unit/transport/test_wire_contract.py` fails until steps 1 to 4 agree. An older peer rejects an unknown kind but
keeps the connection. To extend an existing frame, append a field: older decoders skip it, but the new decoder requires
it, so a frame that older peers still send needs a new kind instead.
"""
