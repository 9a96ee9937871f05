"""A lock on a folder of an object store, which expires when its holder stops renewing it.

A run claims the folder by creating `.lease.N` exclusively, with a random token as its content. N exceeds that of every
expired claim, so runs that start together compete for one name. The holder renews by writing `.lease.TOKEN.K.alive`,
and never its claim, which a paused run could otherwise bring back after a takeover. K rotates, because some stores
allow only one write a second to a key.

A new run writes its claim and then looks for renewals, whereas the holder writes a renewal and then looks for claims.
At least one of them therefore sees the other. All times are the store's, so the clocks of the runs do not matter.

After an error, Ctrl-C or SIGTERM, the command releases the lease at once. A run whose lease has expired continues
unless another has taken over. The lease cannot recall a request that a paused run was about to send. That request can
replace index.json, index.html or metrics.prom, or delete one file of the day that the run was replacing.
"""

from __future__ import annotations

import uuid
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from datetime import datetime, timedelta
from itertools import cycle
from typing import Any

from roamcast.analytics.storage.interface import PublishError
from roamcast.analytics.storage.remote import children, read_start
from roamcast.transport.periodic import repeating

PREFIX = ".lease."
PROBE_SUFFIX = ".probe"

EXPIRY_SECONDS = 120
RENEWAL_SECONDS = 15


class LeaseUnsupported(Exception):
    """The store or its fsspec package lacks exclusive creation or modification times."""


class Lease:
    """One run's lock on the folder `root`, which messages call `url`. Errors of the file system pass through."""

    def __init__(self, system: Any, root: str, url: str) -> None:
        self.has_taken_over = False
        """Whether the previous holder was killed or paused."""
        self._system = system
        self._root = root
        self._url = url
        self._token = uuid.uuid4().hex
        self._renewals = cycle([f"{self._token}.{number}.alive" for number in range(8)])
        self._claim = ""

    @contextmanager
    def held(self) -> Iterator[None]:
        """Acquire the lease, and renew it until the context ends.

        Raises:
            LeaseUnsupported: The folder cannot be locked.
            PublishError: Another run holds it.
        """
        now = self._probe()
        self._claim = str(_last_claim(self._expired_files(now)) + 1)
        with ExitStack() as cleanup:
            cleanup.callback(self._release)
            if not self._create(self._claim):
                raise self._refusal()
            for name in self._expired_files(now):
                self.has_taken_over |= name.isdecimal()
                self._remove(name)
            cleanup.enter_context(repeating(self._renew, RENEWAL_SECONDS, "audit-lease"))
            yield

    def confirm(self) -> None:
        """Ensure that no other run can begin for `EXPIRY_SECONDS`. Raises PublishError if one has taken over."""
        self._system.pipe_file(self._path(next(self._renewals)), b"")
        if _last_claim(self._names()) != int(self._claim) or not self._owns(self._claim):
            raise PublishError(
                f"{self._url}: this run has lost its lock, and publishes nothing more; another audit takes over "
                f"from one that is paused or cut off for {EXPIRY_SECONDS} s; run it again when that one has ended"
            )

    def _probe(self) -> datetime:
        """Return the store's time. Raises LeaseUnsupported."""
        name = self._token + PROBE_SUFFIX
        path = self._path(name)
        try:
            self._create_probe(name)
            with suppress(Exception):  # each file system refuses in its own way
                self._system.pipe_file(path, b"overwritten", mode="create")
            if not self._owns(name):
                raise LeaseUnsupported("exclusive creation is ignored")
            now: datetime = self._system.modified(path)
        except NotImplementedError:
            raise LeaseUnsupported("files have no modification time") from None
        finally:
            self._remove(name)
        return now

    def _create_probe(self, name: str) -> None:
        """Create a file exclusively. That is unsupported if it fails before and after an ordinary write that works."""
        with suppress(Exception):
            self._create(name)
            return
        self._system.pipe_file(self._path(name), b"")
        self._remove(name)
        try:
            self._create(name)
        except Exception:
            raise LeaseUnsupported("exclusive creation is refused") from None

    def _create(self, name: str) -> bool:
        """Create a file with the token unless it exists, and return whether it is this run's.

        The content decides, because a refusal need not be a `FileExistsError`, and may answer the client's repetition
        of a request that has succeeded.
        """
        try:
            self._system.pipe_file(self._path(name), self._token.encode(), mode="create")
        except Exception:
            if name not in self._names():
                raise
        return self._owns(name)

    def _expired_files(self, now: datetime) -> list[str]:
        """Return the files that earlier runs have left. Raises PublishError if one of those runs may be alive."""
        expired = []
        for name in self._names() - {self._claim}:
            with suppress(FileNotFoundError):
                if now - self._system.modified(self._path(name)) >= timedelta(seconds=EXPIRY_SECONDS):
                    expired.append(name)
                elif not name.endswith(PROBE_SUFFIX):
                    raise self._refusal()
        return expired

    def _renew(self) -> None:
        with suppress(Exception):  # an outage matters only if another run takes over, which `confirm` finds
            if self._owns(self._claim):
                self._system.pipe_file(self._path(next(self._renewals)), b"")

    def _release(self) -> None:
        with suppress(Exception):  # what cannot be removed expires
            for name in self._names():
                if name.startswith(self._token):
                    self._remove(name)
            if self._owns(self._claim):
                self._remove(self._claim)

    def _refusal(self) -> PublishError:
        return PublishError(
            f"{self._url}: another audit is running in this directory; "
            f"try again when it has ended, or in {EXPIRY_SECONDS} s if it was killed"
        )

    def _names(self) -> set[str]:
        return {name.removeprefix(PREFIX) for name in children(self._system, self._root) if name.startswith(PREFIX)}

    def _owns(self, name: str) -> bool:
        try:
            return read_start(self._system, self._path(name), len(self._token)) == self._token.encode()
        except FileNotFoundError:
            return False

    def _remove(self, name: str) -> None:
        with suppress(FileNotFoundError):
            self._system.rm_file(self._path(name))

    def _path(self, name: str) -> str:
        return f"{self._root}/{PREFIX}{name}"


def _last_claim(names: Iterable[str]) -> int:
    return max((int(name) for name in names if name.isdecimal()), default=0)
