"""The wake-up webhook: signed HTTP requests to the operator's backend, sent by a thread of their own.

The signature follows Standard Webhooks (https://www.standardwebhooks.com). A slow or dead backend delays neither
messages nor the station's shutdown, and costs at most two queued reports per host.
"""

from __future__ import annotations

import json
import math
import random
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from functools import cached_property
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from itertools import islice
from typing import Final
from urllib.parse import urlsplit

from standardwebhooks import Webhook

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.net.webhook_schedule import GONE, Hosts, Request, Schedule
from roamcast.mss_station.system.files import StationInfo
from roamcast.transport.version import package_version

EVENT_TYPE: Final = "messages.waiting"
HOSTS_PER_REQUEST: Final = 500
"""With the longest names, the body stays below the 100 kB that web frameworks commonly accept."""
TIMEOUT_S: Final = 10.0
"""The time for one attempt, up to the end of the answer's headers."""


class WebhookSender:
    """A queue of hosts to wake, and the thread that reports them. The public methods are for the station's thread.

    Args:
        clock_lead: Returns the microseconds by which the system clock is known to be ahead. A receiver rejects a
            request that is dated more than a few minutes off.
    """

    def __init__(self, url: str, key: bytes, own: StationInfo, clock_lead: Callable[[], int] = int) -> None:
        self._clock_lead = clock_lead
        self._url = urlsplit(url)
        self._signer = Webhook(key)
        self._own = own
        self._changed = threading.Condition()
        self._new: Hosts = {}
        """The hosts that are in no request yet."""
        self._unaccepted: set[tuple[str, bool]] = set()
        """The items of `_new` and of all requests."""
        self._is_closed = False
        # Written by the thread:
        self._schedule = Schedule(random.random)
        self.reported = 0
        """The number of hosts in the requests that the backend has accepted."""
        self.failures = 0
        self.problem: str | None = None
        """The reason for the last failure, while any request waits to be repeated; otherwise None."""
        threading.Thread(target=self._run, name="wake-up webhook", daemon=True).start()

    @property
    def queued(self) -> int:
        """The number of reports that the backend has yet to accept."""
        return len(self._unaccepted)

    def add(self, hosts: Hosts) -> None:
        """Queue the reports about `hosts`, except those that are queued already."""
        with self._changed:
            for name, is_direct in hosts.items():
                if {(name, True), (name, is_direct)}.isdisjoint(self._unaccepted):
                    if name in self._new:
                        self._unaccepted.remove((name, False))
                    self._new[name] = is_direct
                    self._unaccepted.add((name, is_direct))
            self._changed.notify()

    def close(self) -> None:
        """Send no further request. One that is in progress is abandoned."""
        with self._changed:
            self._is_closed = True
            self._changed.notify()

    # ---- the thread ----

    def _run(self) -> None:
        while (request := self._next_request()) is not None:
            try:
                status, retry_after = self._post(request)
            except HTTPException as error:  # its text would quote the backend's bytes
                self._failed(request, f"no valid HTTP answer ({type(error).__name__})")
            except (OSError, UnicodeError) as error:
                self._failed(request, str(error) or type(error).__name__)
            else:
                if status // 100 == 2:
                    self._accepted(request)
                else:
                    remark = "; no request is sent until the station is restarted" if status == GONE else ""
                    self._failed(request, f"HTTP status {status}{remark}", status, retry_after)

    def _next_request(self) -> Request | None:
        """Wait until new hosts, or else a repetition, may be sent. Return None once the sender is closed."""
        repetition_due = self._schedule.repetition_due()
        with self._changed:
            while not self._is_closed:
                now, new_due = time.monotonic(), self._schedule.new_due() if self._new else math.inf
                if new_due <= now:
                    return Request({name: self._new.pop(name) for name in list(islice(self._new, HOSTS_PER_REQUEST))})
                if repetition_due <= now:
                    return self._schedule.take(now)
                due = min(new_due, repetition_due)
                self._changed.wait(None if due == math.inf else due - now)
        return None

    def _accepted(self, request: Request) -> None:
        with self._changed:
            self._unaccepted.difference_update(request.hosts.items())
        self._schedule.accepted()
        self.reported += len(request.hosts)
        if not self._schedule.waiting:
            self.problem = None

    def _failed(self, request: Request, reason: str, status: int | None = None, retry_after: float = 0.0) -> None:
        self.problem = f"{self._url.netloc}: {reason}"  # the path and the query may hold a token
        self.failures += 1
        self._schedule.failed(request, time.monotonic(), status, retry_after)

    def _now(self) -> datetime:
        return datetime.fromtimestamp(time.time() - self._clock_lead() / SECOND, UTC)

    def _body(self, hosts: Hosts) -> str:
        listed = [{"name": name, "direct": is_direct} for name, is_direct in hosts.items()]
        data = {"group": self._own.group, "station": self._own.id, "hosts": listed}
        now = self._now().isoformat(timespec="seconds")
        return json.dumps({"type": EVENT_TYPE, "timestamp": now, "data": data})

    def _post(self, request: Request) -> tuple[int, float]:
        """Make one attempt, and return the status of the answer and the seconds of its `Retry-After`."""
        request.body = request.body or self._body(request.hosts)
        url, now = self._url, self._now()
        headers = {
            "content-type": "application/json",
            "user-agent": f"roamcast/{package_version()}",
            "webhook-id": request.id,
            "webhook-timestamp": str(int(now.timestamp())),
            "webhook-signature": self._signer.sign(request.id, now, request.body),
        }
        target = (url.path or "/") + (f"?{url.query}" if url.query else "")
        connection = (
            HTTPSConnection(url.netloc, timeout=TIMEOUT_S, context=self._tls)
            if url.scheme == "https"
            else HTTPConnection(url.netloc, timeout=TIMEOUT_S)
        )
        end = time.monotonic() + TIMEOUT_S
        with closing(connection):
            connection.connect()
            # If only a later address of the name answers, connecting has used up the time in every attempt.
            with _deadline(connection.sock, max(end - time.monotonic(), TIMEOUT_S / 2)):
                connection.request("POST", target, request.body.encode(), headers)
                with connection.getresponse() as answer:
                    return answer.status, retry_after_s(answer.getheader("retry-after", ""), self._now())

    @cached_property
    def _tls(self) -> ssl.SSLContext:
        context = ssl.create_default_context()
        context.set_alpn_protocols(["http/1.1"])
        return context


@contextmanager
def _deadline(connection: socket.socket, seconds: float) -> Iterator[None]:
    """End the connection after `seconds`, and raise TimeoutError then. A socket's timeout restarts with every byte."""
    has_passed = threading.Event()

    def end() -> None:
        has_passed.set()
        with suppress(OSError):
            plain.shutdown(socket.SHUT_RDWR)

    with socket.fromfd(connection.fileno(), connection.family, connection.type) as plain:
        timer = threading.Timer(seconds, end)
        timer.daemon = True
        try:
            timer.start()
        except RuntimeError as error:  # the process may not start more threads
            raise OSError(str(error)) from error
        try:
            yield
        except OSError, HTTPException:
            if not has_passed.is_set():
                raise
        finally:
            timer.cancel()
            timer.join()
    if has_passed.is_set():
        raise TimeoutError(f"no answer within {TIMEOUT_S:g} s")


def retry_after_s(header: str, now: datetime) -> float:
    """Return the seconds that a `Retry-After` header asks for; 0 if it is neither a number nor a date."""
    header = header.strip()
    if header.isascii() and header.isdigit():
        return float(header)
    try:
        at = parsedate_to_datetime(header)
        return max(0.0, (at.replace(tzinfo=at.tzinfo or UTC) - now).total_seconds())
    except ValueError, OverflowError:
        return 0.0
