"""The process log of `mss-station run`, on standard error: lines of text, or one JSON object per line."""

from __future__ import annotations

import json
import logging
import math
import re
import sys
from datetime import UTC, datetime
from typing import Final

from roamcast.mss_station.system.metrics import FIELD_CHARS_MAX

TEXT_FORMAT: Final = "%(asctime)s %(levelname)s %(message)s"
OWN_KEYS: Final = ("time", "level", "event", "message", "traceback")
_EVENT: Final = re.compile(r"([a-z][a-z0-9_-]*)(?::\s*(.*))?", re.DOTALL)


def start_logging(level: str, log_format: str) -> None:
    """Send the records of `level` and above, and Python's warnings, to standard error."""
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(JsonFormatter() if log_format == "json" else logging.Formatter(TEXT_FORMAT))
    logging.basicConfig(level=level.upper(), handlers=[handler])
    logging.captureWarnings(True)


class JsonFormatter(logging.Formatter):
    """A formatter for records whose message is "EVENT: TEXT" and whose attribute `fields` has further keys.

    The event of any other record is its attribute `event`, or else the name of its logger. A field that is named like
    one of `OWN_KEYS` gets the prefix `field_`.
    """

    def format(self, record: logging.LogRecord) -> str:
        """Return the record as one line of ASCII."""
        message = record.getMessage()
        match = _EVENT.fullmatch(message) if record.name.startswith("roamcast") else None
        line: dict[str, object] = {
            "time": datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds"),
            "level": record.levelname.lower(),
            "event": match[1] if match else getattr(record, "event", record.name),
            "message": match[2] or "" if match else message,
        }
        for key, value in getattr(record, "fields", {}).items():
            line[f"field_{key}" if key in OWN_KEYS else key] = _plain(value)
        if record.exc_info:
            line["traceback"] = self.formatException(record.exc_info)
        return json.dumps(line)


def _plain(value: object) -> object:
    """Return a JSON scalar as it is, and anything else as text of bounded length."""
    is_scalar = value is None or isinstance(value, int) or (isinstance(value, float) and math.isfinite(value))
    return value if is_scalar else str(value)[:FIELD_CHARS_MAX]
