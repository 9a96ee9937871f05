"""Changes that a station's process applies to its own code before it starts. See `Deployment`."""

from __future__ import annotations

from roamcast.middleware.delivery.downlink import Downlink
from roamcast.middleware.model import delivery_log
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import DAY
from roamcast.middleware.state.queues import Queues
from roamcast.middleware.state.station import StationState
from roamcast.mss_station.log import writer
from roamcast.mss_station.runtime import dispatch
from roamcast.transport.wire.host_fast import decode_item

OMITTED = "m3"


def _is_omitted(item: bytes) -> bool:
    return decode_item(item).body == OMITTED.encode()


def omit_from_backlog() -> None:
    """Overlook a message in the stored backlog, as a damaged index would."""
    messages = Queues.messages
    Queues.messages = lambda *arguments: (each for each in messages(*arguments) if not _is_omitted(each.item))


def omit_from_fan_out() -> None:
    """Overlook that the attached subscribers need a topic message."""
    placed = Downlink.placed

    def place_others(downlink, row):
        if row.kind is not Kind.TOPIC or not _is_omitted(row.item):
            placed(downlink, row)

    Downlink.placed = place_others


def omit_from_frames() -> None:
    """Leave a message out of every frame."""
    emit = Downlink._emit

    def emit_others(downlink, channels, prev, last, entries):
        emit(downlink, channels, prev, last, [each for each in entries if not _is_omitted(each[1].item)])

    Downlink._emit = emit_others


def omit_when_loading() -> None:
    """Leave a message out when the driver loads the payloads of a frame."""
    encoded = dispatch.Dispatcher._encoded
    dispatch.Dispatcher._encoded = lambda *arguments: [each for each in encoded(*arguments) if not _is_omitted(each[1])]


def omit_when_encoding() -> None:
    """Leave a message out of the bytes of a frame."""
    encode = dispatch.encode_msg

    def encode_others(prev, last, entries, *more, **options):
        return encode(prev, last, [each for each in entries if not _is_omitted(each[1])], *more, **options)

    dispatch.encode_msg = encode_others


def announce_removals() -> None:
    """Log the events about a lost or retired station with each session, for a station that does not exist."""
    log = StationState.log

    def log_more(station, event, *values):
        if event == delivery_log.SESSION:
            for more in ((delivery_log.LOSSY, 9), (delivery_log.RETIRED, 9), (delivery_log.BODY_LOST, 9, 1)):
                log(station, *more)
        log(station, event, *values)

    StationState.log = log_more


def keep_events_in_tail() -> None:
    """Keep the delivery log's events in the store for longer than any test, in place of a second."""
    assert writer.BLOCK_AGE < DAY
    writer.BLOCK_AGE = DAY
