"""The resources of a station's HTTP port. They are computed from the latest snapshot, in the server's threads."""

from __future__ import annotations

import json
import logging
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import asdict
from functools import partial
from http import HTTPStatus
from importlib.resources import files
from typing import Final

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.monitoring import exporter
from roamcast.mss_station.monitoring.group_view import group_view
from roamcast.mss_station.monitoring.health import STUCK_AFTER, Health, Reason, assess
from roamcast.mss_station.monitoring.server import HttpServer, Response, text_response
from roamcast.mss_station.monitoring.snapshot import Snapshot

PAGE_FILES: Final = {
    "/": ("page.html", "text/html; charset=utf-8"),
    "/page.css": ("page.css", "text/css; charset=utf-8"),
    "/page.js": ("page.js", "text/javascript; charset=utf-8"),
}

WATCHED_FOR: Final = 10 * SECOND
"""The time for which the page counts as open after it has fetched its data."""

Render = Callable[[Snapshot | None, Health], Response]

_log = logging.getLogger("roamcast.station")


@contextmanager
def serving(endpoint: str, now: Callable[[], int]) -> Iterator[Site]:
    """Serve a site at `endpoint` for the duration of the block. Raises CannotBind."""
    site = Site(now)
    with closing(HttpServer(endpoint, site.get)):
        url = f"http://{endpoint.removeprefix('tcp://')}/"
        _log.info("http_listening: %s", url, extra={"fields": {"url": url}})
        yield site


class Site:
    """The page, its data, the metrics and the probes. `now` returns monotonic microseconds."""

    def __init__(self, now: Callable[[], int]) -> None:
        self._snapshot: Snapshot | None = None
        self.waiting: Health | None = None
        """The verdict while the station waits before it opens its store."""
        self._now = now
        self._files = {
            path: Response(HTTPStatus.OK, kind, files("roamcast.mss_station.monitoring").joinpath(name).read_bytes())
            for path, (name, kind) in PAGE_FILES.items()
        }
        self._watched_until = 0
        self._page_data = {each: _Cached(partial(_page_data, is_current=each)) for each in (True, False)}
        self._renderers: dict[str, Render] = {
            "/metrics": _Cached(_metrics),
            "/page.json": self._watch,
            "/healthz": _liveness,
            "/readyz": _readiness,
        }

    def publish(self, snapshot: Snapshot) -> None:
        """Replace the snapshot. This takes no lock, so no client can delay it."""
        self._snapshot = snapshot

    def is_watched(self) -> bool:
        """Return whether somebody has the page open."""
        return self._now() < self._watched_until

    def _watch(self, snapshot: Snapshot | None, health: Health) -> Response:
        now = self._now()
        self._watched_until = now + WATCHED_FOR
        return self._page_data[snapshot is not None and now - snapshot.taken_at < STUCK_AFTER](snapshot, health)

    def get(self, path: str) -> Response:
        """Return the resource at `path`."""
        if path in self._files:
            return self._files[path]
        if (render := self._renderers.get(path.rstrip("/"))) is None:
            return text_response(HTTPStatus.NOT_FOUND, "not found; this port serves /, /metrics, /healthz and /readyz")
        snapshot = self._snapshot
        return render(snapshot, self.waiting or assess(snapshot, self._now()))


class _Cached:
    """A renderer that runs once per snapshot and verdict, however many clients ask. It takes time from the loop."""

    def __init__(self, render: Render) -> None:
        self._render = render
        self._lock = threading.Lock()
        self._last: tuple[Snapshot | None, Health, Response] | None = None

    def __call__(self, snapshot: Snapshot | None, health: Health) -> Response:
        with self._lock:
            if self._last is None or self._last[0] is not snapshot or self._last[1] != health:
                self._last = snapshot, health, self._render(snapshot, health)
            return self._last[2]


def _metrics(snapshot: Snapshot | None, health: Health) -> Response:
    return Response(HTTPStatus.OK, exporter.CONTENT_TYPE, exporter.exposition(snapshot, health))


def _page_data(snapshot: Snapshot | None, health: Health, *, is_current: bool) -> Response:
    data = None
    if snapshot is not None:
        data = {**asdict(snapshot), "counters": dict(snapshot.counters), "time_s": snapshot.taken_at / SECOND}
        data["peers"] = [{**asdict(peer), "is_linked": peer.is_linked} for peer in snapshot.peers]
    group = group_view(snapshot, health, is_current=is_current)
    body = json.dumps({"health": health.to_json(), "group": group, "snapshot": data})
    return Response(HTTPStatus.OK, "application/json", body.encode())


def _liveness(snapshot: Snapshot | None, health: Health) -> Response:
    if health.reason is Reason.STUCK:
        return text_response(HTTPStatus.SERVICE_UNAVAILABLE, health.text)
    return text_response(HTTPStatus.OK, "ok")


def _readiness(snapshot: Snapshot | None, health: Health) -> Response:
    return text_response(HTTPStatus.OK if health.ready else HTTPStatus.SERVICE_UNAVAILABLE, str(health))
