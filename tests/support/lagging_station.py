"""A station that accepts a host's key but answers its HELLO with `revoked`, like one that has not learnt of it yet."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from roamcast.middleware.custody.admission import Admission
from roamcast.mss_station.cli import main
from roamcast.mss_station.testing import LocalGroup
from roamcast.mss_station.testing.local_station import fork_command
from tests.support.waiting import until


def lagging_group() -> LocalGroup:
    """Return a group for `unknown_host`. It has not started yet."""
    group = LocalGroup()
    group.stations[0].launch = partial(fork_command, program=partial(_run, group.directory))
    return group


@contextmanager
def unknown_host(group: LocalGroup, name: str) -> Iterator[None]:
    """Refuse a host during the block, and afterwards until it has been refused twice."""
    (refusals := group.directory / f"{name}.refusals").touch()
    try:
        yield
        until(lambda: len(refusals.read_text().splitlines()) >= 2, "the host dials again after a refusal")
    finally:
        refusals.unlink()


def _run(folder: Path, arguments: list[str]) -> int:
    refuse = Admission._refuse

    def refuse_unknown(self, channel, host_id, frame) -> bool:
        try:
            with (folder / f"{self.station.names.get(host_id.number)}.refusals").open("r+") as refusals:
                refusals.read()
                print("refused", file=refusals)
        except FileNotFoundError:
            return refuse(self, channel, host_id, frame)
        self.station.refuse(channel, "revoked", "this host is not enrolled here or was revoked")
        return True

    Admission._refuse = refuse_unknown
    return main(arguments)
