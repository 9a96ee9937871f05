"""CBOR codecs of all frames (format: `transport/wire.cddl`)."""
