"""The columns of the warehouse tables, which docs/reference/audit.md describes. Each folder's name adds `day`."""

from __future__ import annotations

import pyarrow as pa

from roamcast.analytics.report.coverage import INFERRED, OPTIONAL

_TEXT, _INTEGER, _TIME = pa.string(), pa.int64(), pa.timestamp("us", "UTC")


def _schema(**columns: pa.DataType) -> pa.Schema:
    return pa.schema(columns.items())


_MESSAGE = dict.fromkeys(("message", "kind", "origin", "sender"), _TEXT)
_MESSAGE |= {"number": _INTEGER, "topic": _TEXT, "size": _INTEGER, "recipient": _TEXT}

MESSAGES = _schema(**_MESSAGE, sent_at=_TIME, expires_at=_TIME, key=_TEXT)

DELIVERIES = _schema(
    **_MESSAGE,
    station=_TEXT,
    sent_at=_TIME,
    delivered_at=_TIME,
    latency_us=_INTEGER,
    expired=pa.bool_(),
    offline_us=_INTEGER,
)

DISCARDS = _schema(**_MESSAGE, sent_at=_TIME, discarded_at=_TIME, cause=_TEXT, key=_TEXT)

FINDINGS = _schema(
    finding=_TEXT,
    kind=_TEXT,
    severity=_TEXT,
    host=_TEXT,
    station=_TEXT,
    message=_TEXT,
    other=_TEXT,
    occurred_at=_TIME,
    count=_INTEGER,
    witness=_TEXT,
)

DAILY = _schema(
    verdict=_TEXT,
    provisional=pa.bool_(),
    violations=_INTEGER,
    undecided=_INTEGER,
    messages=_INTEGER,
    deliveries=_INTEGER,
    expired=_INTEGER,
    pending=_INTEGER,
    hosts_active=_INTEGER,
    stations=_INTEGER,
    handoffs=_INTEGER,
    latency_p50_us=_INTEGER,
    latency_p99_us=_INTEGER,
    discarded=_INTEGER,
    online_latency_p50_us=_INTEGER,
    online_latency_p99_us=_INTEGER,
    counted=_INTEGER,
    inferred=_INTEGER,
    **{f"inferred_{reason}": _INTEGER for reason in INFERRED},
    **{f"optional_{reason}": _INTEGER for reason in OPTIONAL},
)
