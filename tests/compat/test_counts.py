"""The counts in the delivery log need nothing from an agent, and disturb neither an upgrade nor a released audit."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from roamcast.middleware.model.delivery_log import ACK, BODY_LOST, LOSSY, RETIRED
from roamcast.mss_station.log.files import segment_path, segments
from roamcast.transport.segment.reader import read_segment
from tests.compat import counted_night
from tests.compat.counted_night import TEXTS, Night
from tests.compat.deployment import Deployment
from tests.compat.kotlin import devices as kotlin
from tests.compat.releases import LATEST, NEXT_DAY, RECORDED_AT, V0_5
from tests.compat.relocation import start_relocated
from tests.compat.typescript import devices as typescript
from tests.compat.typescript.package import unpack_package
from tests.compat.unfinished_work import start_relay
from tests.support.station_patches import OMITTED, announce_removals, omit_from_frames

LANGUAGES = ("python", "typescript", "kotlin")


@contextmanager
def python_subscriber(group: Deployment, name: str, code: Path) -> Iterator[Callable[[], list[str]]]:
    """Subscribe a released agent, and yield a function like `counted_night.read`."""
    with Deployment(group.home, code, RECORDED_AT) as device:
        counted_night.subscribe(device, name)
        yield lambda: counted_night.read(device, name)


@contextmanager
def relayed_subscriber(group: Deployment, name: str, relay: str) -> Iterator[Callable[[], list[str]]]:
    """Do the same for the TypeScript or Kotlin agent, according to the host's name."""
    code = group.home / f"code-of-{name}"
    if name == "kotlin":
        device = kotlin.opened(group, relay, sorted(LATEST.unpack("kotlin-classes", code).iterdir()), name)
    else:
        device = typescript.opened(group, relay, unpack_package(code), name)

    def read() -> list[str]:
        texts = host.bodies_through(TEXTS[-1])
        host.ack()
        return texts

    with device as host:
        host.reaches(host.call("subscribe", topic="weather"))
        yield read


@pytest.mark.long
def test_an_omission_is_found_with_every_released_agent(released_code: Path, tmp_path: Path) -> None:
    expected = {name: ["m1", "m2", "m4", "m5"] for name in LANGUAGES}
    with Deployment(tmp_path, clock=RECORDED_AT, patch=omit_from_frames) as group, ExitStack() as stack:
        group.create_group("ada", *LANGUAGES, stations=["north"])
        relay = start_relay(group)
        readers = {
            name: stack.enter_context(
                python_subscriber(group, name, released_code)
                if name == "python"
                else relayed_subscriber(group, name, relay)
            )
            for name in LANGUAGES
        }
        counted_night.send(group, "broadcast", topic="weather")
        assert {name: read() for name, read in readers.items()} == expected
        counted_night.wait_acknowledged(group, *LANGUAGES)
        group.stop("north")
    night = counted_night.audit(tmp_path)
    assert night.code == 1, night.output
    assert night.findings() == [("not_sent", name, night.id_of(OMITTED)) for name in sorted(LANGUAGES)]
    assert {name: night.delivered_to(name) for name in LANGUAGES} == expected


def has_logged(station: Path, event: str) -> bool:
    logged = (read_segment(segment_path(station, seq).read_bytes()) for seq in segments(station))
    return any(len(segment.columns(event).get("wall", ())) for segment in logged)


@pytest.fixture(scope="module")
def upgraded(tmp_path_factory: pytest.TempPathFactory) -> Night:
    """The night of a station of 0.5.0 that was killed while only its store had the `ack` events, and then upgraded.

    bob reads the messages before the upgrade, and cy after it. The log also has the events about removed stations.
    """
    home = V0_5.unpack("log-tail", tmp_path_factory.mktemp("upgrade"))
    assert not has_logged(home / "north", ACK)
    with Deployment(home, clock=RECORDED_AT.replace(hour=13), patch=announce_removals) as current:
        start_relocated(current)
        current.attach("cy", "north")
        assert counted_night.read(current, "cy") == TEXTS
        counted_night.wait_acknowledged(current, "cy")
        current.stop("north")
    assert all(has_logged(home / "north", event) for event in (LOSSY, RETIRED, BODY_LOST))
    return counted_night.audit(home)


def test_an_upgrade_keeps_the_acknowledgements_in_the_log_tail(upgraded: Night) -> None:
    assert upgraded.code == 0, upgraded.output
    assert upgraded.delivered_to("bob") == TEXTS
    assert upgraded.delivered_to("cy") == TEXTS
    assert upgraded.report["coverage"]["inferred"]["older_station"] == len(TEXTS) + 2  # and both subscriptions
    assert upgraded.report["coverage"]["counted"] == len(TEXTS)


def test_a_released_audit_reads_a_log_with_counts(upgraded: Night, tmp_path: Path) -> None:
    code = LATEST.unpack("audit-source", LATEST.unpack("source", tmp_path))
    with Deployment(upgraded.out.parent, code, NEXT_DAY) as auditor:
        released = counted_night.run_audit(auditor, "released-audit")
    assert released.code == upgraded.code, released.output
    assert released.report["verdict"] == upgraded.report["verdict"]
    assert released.report["counts"]["deliveries"] == upgraded.report["counts"]["deliveries"]
