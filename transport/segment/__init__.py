"""Read and write segments, the files of delivery logs and agent journals (format: `transport/segment.cddl`)."""

from roamcast.transport.segment.columns import Columns
from roamcast.transport.segment.format import (
    JOURNAL,
    STATION,
    CutHeader,
    NewerSegment,
    SegmentHeader,
    SegmentTrailer,
    key_id,
    scan,
)
from roamcast.transport.segment.reader import (
    CLOSED,
    DAMAGED,
    FORGED,
    OPEN,
    TORN,
    UNSIGNED,
    Segment,
    read_header,
    read_segment,
)
from roamcast.transport.segment.writer import SegmentEncoder, encode_data

__all__ = [
    "CLOSED",
    "DAMAGED",
    "FORGED",
    "JOURNAL",
    "OPEN",
    "STATION",
    "TORN",
    "UNSIGNED",
    "Columns",
    "CutHeader",
    "NewerSegment",
    "Segment",
    "SegmentEncoder",
    "SegmentHeader",
    "SegmentTrailer",
    "encode_data",
    "key_id",
    "read_header",
    "read_segment",
    "scan",
]
