"""Log heads: each station's newest closed segment, recorded in the replicated configuration.

Because every station holds every head, no station can truncate its delivery log unnoticed.
"""

from __future__ import annotations

from collections.abc import Mapping

from roamcast.middleware.lan_update.errors import LanRefused
from roamcast.middleware.model.config_records import Entry
from roamcast.middleware.model.effects import Notice
from roamcast.mss_station.config.own_record import Put
from roamcast.mss_station.config.schema import LOGS, LogHead, log_key, log_value, read_log
from roamcast.mss_station.errors import SchemaError
from roamcast.mss_station.log.writer import DeliveryLog
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.metrics import Metrics


def read_heads(entries: Mapping[str, Entry]) -> dict[int, LogHead]:
    """Return the log heads in the configuration, by slot. Malformed entries are skipped."""
    heads: dict[int, LogHead] = {}
    for key, entry in entries.items():
        if key.startswith(LOGS) and entry.value is not None:
            try:
                head = read_log(key, entry.value)
            except SchemaError:
                continue
            heads[head.slot] = head
    return heads


class HeadPublisher:
    """The publisher of this station's log head."""

    def __init__(self, *, own: StationInfo, log: DeliveryLog, put: Put, metrics: Metrics) -> None:
        self._own = own
        self._log = log
        self._put = put
        self._metrics = metrics
        self._published = 0

    def publish(self) -> None:
        """Write the head if another segment has been closed. After a refusal, the next call tries again."""
        if self._log.head is None:
            return
        seq, chain_end = self._log.head
        if seq == self._published:
            return
        own = self._own
        try:
            self._put(log_key(own.id), log_value(LogHead(own.slot, own.generation, seq, chain_end)))
        except LanRefused as error:
            self._metrics.notice(Notice("warning", "log_head_not_published", {"reason": str(error)}))
            return
        self._published = seq
