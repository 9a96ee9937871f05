"""The delivery log of a station: writing, segment files, upload and verification."""
