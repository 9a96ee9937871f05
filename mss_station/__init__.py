"""The station: `from roamcast.mss_station import Station`, and the command `mss-station`.

The public names are imported on first use, so that the command can report a missing `station` extra in one line.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

from roamcast.middleware.causal_unicast.errors import MailRefused
from roamcast.mss_station.errors import MailReaderBusy, MailUnknown, StationStopped

if TYPE_CHECKING:
    from roamcast.mss_station.mail.api import MailLoss, StationMessage
    from roamcast.mss_station.station import Station
else:
    _MODULES = {"MailLoss": "mail.api", "Station": "station", "StationMessage": "mail.api"}

    def __getattr__(name: str) -> object:
        if name not in _MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(f"{__name__}.{_MODULES[name]}"), name)

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})


__all__ = [
    "MailLoss",
    "MailReaderBusy",
    "MailRefused",
    "MailUnknown",
    "Station",
    "StationMessage",
    "StationStopped",
]
