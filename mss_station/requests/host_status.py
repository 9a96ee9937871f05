"""The answer about one host: where and when it was last heard, and a page of its waiting messages, without bodies."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from typing import Final

from roamcast.middleware.model.host_state import Link
from roamcast.middleware.model.message_keys import key_text
from roamcast.middleware.model.rows import Kind, Vector
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.station.host_report import HostReport, WaitingMessage
from roamcast.mss_station.config.agent_versions import release_of
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.schema import HostRecord
from roamcast.mss_station.errors import HostRevoked, NotFound, UsageError
from roamcast.mss_station.requests.answers import PAGE_DEFAULT, PAGE_MAX
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.runtime.replies import check_loaded, on_one_core
from roamcast.mss_station.system.control import Json
from roamcast.mss_station.system.control_server import Client
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.scans import Scans

SEARCH_MAX: Final = 3 * SECOND
"""The time after which a search answers with what it has found."""

_CURSOR: Final = re.compile(r"[0-9]{1,13}(-[0-9]{1,13}){0,1024}")
_KINDS: Final = {Kind.MAIL: "direct", Kind.BROADCAST: "broadcast", Kind.REFUSED: "refusal"}
"""The names of all kinds but those on a topic."""
_EPOCH: Final = datetime.fromtimestamp(0, UTC)


class HostStatusRequests:
    """The requests about one host. They take `host`, and optionally `after` and `limit`, and are answered in slices."""

    def __init__(self, own: StationInfo, registry: ConfigRegistry, engine: Engine) -> None:
        self._own = own
        self._registry = registry
        self._engine = engine
        self._scans = Scans(engine.loop)

    def start(self, client: Client, request: Json, answer: Callable[[int, Json], Json]) -> None:
        """Begin the search. `answer` makes the client's answer from the host's number and the result.

        Raises:
            NotNow: The store is closed.
            UsageError: The host is unknown or revoked, or an argument is invalid.
        """
        after, limit = _read_cursor(request.get("after")), _read_limit(request.get("limit"))
        check_loaded(self._engine)
        name = str(request["host"])
        if (host := self._registry.named(name)) is None:
            if self._registry.is_revoked(name):
                raise HostRevoked(f"host {name!r} was revoked, so no messages are kept for it; enrol a new host")
            raise NotFound(f"host {name!r} is not enrolled; `mss-station hosts list` shows the hosts")
        self._scans.add(client, on_one_core(self._engine, self._search(client, host, after, limit, answer)))

    def _report(self, host: HostRecord) -> HostReport:
        return self._engine.core.inspect_host(host.number, self._engine.wall())

    def _search(
        self, client: Client, host: HostRecord, after: Vector, limit: int, answer: Callable[[int, Json], Json]
    ) -> Iterator[None]:
        now = self._engine.clock.now
        end, listing = now() + SEARCH_MAX, self._report(host).begin_listing(after, limit)
        while True:
            (report := self._report(host)).advance(listing)
            if listing.is_done or now() >= end:
                break
            yield
        following = report.continuation(listing)
        result = {
            **self._whereabouts(host, report),
            "waiting": listing.waiting if listing.counts_all else None,
            "waiting_is_partial": listing.counts_all and not listing.is_done,
            "messages": [_message(message, report.wall) for message in listing.messages],
            "next": None if following is None else "-".join(map(str, following)),
        }
        client.answer({"ok": True, **answer(host.number, result)})

    def _whereabouts(self, host: HostRecord, report: HostReport) -> Json:
        engine, core = self._engine, self._engine.core
        slot, contact = report.contact()
        ended = {station.slot: station for station in self._registry.ended()}
        ids = {station.slot: station.id for station in self._registry.stations()}
        ids |= {station.slot: station.id for station in ended.values()}
        ids[self._own.slot] = self._own.id
        station_state = ended[slot].state if slot in ended else "up" if engine.is_reachable(slot) else "unreachable"
        link = Link(contact.link).name.lower() if report.has_attached else "never"
        return {
            "name": host.name,
            "state": "left" if core.has_left(host.number) else "expired" if report.has_expired else "active",
            "station": ids.get(slot, str(slot)),
            "station_state": station_state,
            "session": link,
            "heard_at": _time(contact.heard_at),
            "heard_age_s": _age(contact.heard_at, report.wall),
            "known_at": _time(contact.noted_at),
            "known_age_s": _age(contact.noted_at, report.wall),
            "is_first_hand": slot == self._own.slot,
            "needs_login": host.number not in self._registry.login_exempt(),
            "agent_version": release_of(report.minor_version),
            "may_lag": bool(core.is_joining or core.is_isolated or core.standing.cause.stops_replication),
        }


def _message(message: WaitingMessage, wall: int) -> Json:
    return {
        "key": key_text(message.key),
        "kind": _KINDS.get(message.kind, "topic"),
        "topic": message.topic,
        "size": message.size,
        "accepted_at": _time(message.accepted_at),
        "age_s": _age(message.accepted_at, wall),
        "expires_at": _time(message.expires),
        "sent": message.is_sent,
    }


def _time(wall: int) -> str | None:
    """Return UTC microseconds in the form of RFC 3339; None for 0, and for a time beyond the year 9999."""
    try:
        return (_EPOCH + timedelta(microseconds=wall)).isoformat().replace("+00:00", "Z") if wall else None
    except OverflowError:
        return None


def _age(time: int, wall: int) -> float | None:
    """Return the seconds since `time`, which may come from a faster clock; None for 0."""
    return round(max(0, wall - time) / SECOND, 3) if time else None


def _read_cursor(text: object) -> Vector:
    if text is None or text == "":
        return ()
    if not isinstance(text, str) or not _CURSOR.fullmatch(text):
        raise UsageError("`after` must be the value that the previous page gives for the next, such as 0-12-7")
    return tuple(map(int, text.split("-")))


def _read_limit(limit: object) -> int:
    if limit is None:
        return PAGE_DEFAULT
    if type(limit) is not int or not 1 <= limit <= PAGE_MAX:
        raise UsageError(f"`limit` must be from 1 to {PAGE_MAX}; use `after` to get further pages")
    return limit
