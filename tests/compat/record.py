"""Record the latest release with its code from the git history: ``python -m tests.compat.record [PART ...]``.

Keys and ports are random, so each recording differs. Record again only to cover more, never to make a test pass.
"""

from __future__ import annotations

import shutil
import sys
import tempfile
from datetime import timedelta
from pathlib import Path

from roamcast.mss_station.testing.fault_proxy import FaultInjector
from tests.compat import (
    accounts,
    counted_night,
    eventful_nights,
    failover_group,
    forgotten_hosts,
    holds,
    incomplete_stations,
    interrupted_group,
    log_surface,
    output_surface,
    python_surface,
    replaced_devices,
    service_surface,
    tokenless_group,
    unfinished_work,
    unspooled_group,
)
from tests.compat.bridge import backend, sql_surface
from tests.compat.deployment import Deployment, endpoint_options, wait
from tests.compat.kotlin import devices as kotlin_devices
from tests.compat.kotlin.tools import public_api
from tests.compat.manual import Manual
from tests.compat.releases import LATEST, NEXT_DAY, RECORDED_AT, V0_1, V0_5, V0_6, Release
from tests.compat.relocation import start_relocated
from tests.compat.typescript import clients, devices, logins
from tests.support import jvm
from tests.support.databases import new_server
from tests.support.release import export
from tests.support.station_patches import keep_events_in_tail
from tests.typescript import npm

STORE_FORMATS = {1: "2a1feed", 2: "52f963f", 3: "7855f1d"}
"""Commits that write the formats before 0.1.0. Earlier schemas were also numbered 1, but no release can open those."""
FORMAT_8 = "3df6fcaa"
"""The last commit that writes the format between those of 0.5.0 and 0.6.0."""

PACKAGES = ("mh_agent", "middleware", "mss_station", "transport")
LEFT_OUT = {"simulator", "kotlin", "typescript", "__pycache__"}


def pack_home(release: Release, name: str, home: Path) -> None:
    """Archive a deployment, except what is recreated: SQLite's shared memory, and disk reserves of random bytes."""
    recreated = ("station.db-shm", "reserve", "*.lock")
    release.pack(name, home, (path for path in home.rglob("*") if not any(map(path.match, recreated))))


def record_source(release: Release, home: Path, code: Path) -> None:
    files = [path for package in PACKAGES for path in (code / "roamcast" / package).rglob("*")]
    files += code.glob("*.dist-info/*")
    release.pack("source", code, (path for path in files if not LEFT_OUT & set(path.parts)))


def record_audit_source(release: Release, home: Path, code: Path) -> None:
    files = (code / "roamcast/analytics").rglob("*")
    release.pack("audit-source", code, (path for path in files if not LEFT_OUT & set(path.parts)))


def record_group(release: Release, home: Path, code: Path) -> None:
    """Record the interrupted group. Then resume it on the next day, and audit both days."""
    with Deployment(home, code, RECORDED_AT) as group:
        failover_group.interrupt(group)
    pack_home(release, "group", home)
    with Deployment(home, code, RECORDED_AT + timedelta(days=1)) as group:
        assert failover_group.resume(group) == failover_group.EXPECTED
        group.stop(*failover_group.STATIONS)
    with Deployment(home, code, RECORDED_AT + timedelta(days=2)) as group:
        group.start(*failover_group.STATIONS)
        group.stop(*failover_group.STATIONS)
        for station in failover_group.STATIONS:
            group.admin(f"logs upload {station} uploaded")
        group.admin("logs keys north --out keys.json")
        shutil.copytree(home / "journal", home / "uploaded/fleet/journals/bob")
        for day in (RECORDED_AT, RECORDED_AT + timedelta(days=1)):
            options = f"--date {day.date()} --keys keys.json --engine local --deliveries"
            result = group.run(f"roamcast-audit --logs uploaded --out audit {options}")
            assert result[0] == 0, result
    reports = [path for path in home.glob("audit/**/*") if path.suffix != ".html"]
    release.pack("audit", home, [home / "keys.json", *home.glob("uploaded/**/*"), *reports])


def record_tokenless(release: Release, home: Path, code: Path) -> None:
    code = export(V0_6.commit, home / "code")
    with FaultInjector() as faults, Deployment(home / "group", code, RECORDED_AT) as group:
        tokenless_group.interrupt(group, faults)
    pack_home(V0_6, "group-without-failover", group.home)
    with Deployment(group.home, code, NEXT_DAY) as group:
        start_relocated(group)
        assert tokenless_group.wake(group, tokenless_group.OWN_STATIONS) == tokenless_group.EXPECTED


def record_early_stores(release: Release, home: Path, code: Path) -> None:
    for version, commit in STORE_FORMATS.items():
        with Deployment(home / str(version), export(commit, home / f"code-{version}"), RECORDED_AT) as group:
            _fill_one_spool(group)
        pack_home(V0_1, f"store-{version}", group.home)


def record_unspooled(release: Release, home: Path, code: Path) -> None:
    code = export(V0_1.commit, home / "code")
    with Deployment(home / "group", code, RECORDED_AT) as group:
        unspooled_group.interrupt(group)
    pack_home(V0_1, "unspooled", group.home)
    with Deployment(group.home, code, NEXT_DAY) as group:
        assert (received := unspooled_group.resume(group)) == unspooled_group.EXPECTED, received


def record_log_tail(release: Release, home: Path, code: Path) -> None:
    """Record a station of 0.5.0 that is killed while only its store has the `ack` events, which have no counts."""
    with Deployment(home / "group", export(V0_5.commit, home / "code"), RECORDED_AT, keep_events_in_tail) as group:
        group.create_group("ada", "bob", "cy", stations=["north"])
        counted_night.subscribe(group, "bob")
        counted_night.subscribe(group, "cy")
        counted_night.wait_acknowledged(group, "cy")
        group.call("invoke", "cy", "close")
        counted_night.send(group, "broadcast", topic="weather")
        assert counted_night.read(group, "bob") == counted_night.TEXTS
        counted_night.wait_acknowledged(group, "bob")
        group.call("submit", "bob", "send", "ada", b"this commit stores the last acknowledgement")
        group.kill("north")
    pack_home(V0_5, "log-tail", group.home)


def record_format_8(release: Release, home: Path, code: Path) -> None:
    with Deployment(home / "group", export(FORMAT_8, home / "code"), RECORDED_AT) as group:
        failover_group.interrupt(group)
    pack_home(V0_6, "store-8", group.home)


def _fill_one_spool(group: Deployment) -> None:
    group.admin(f"init north --id north --group fleet {endpoint_options()}")
    group.start("north")
    group.admin("config set north settings/spool-grace 100ms")
    for host in ("ada", "bob"):
        group.admin(f"hosts enrol north {host} --out {host}.toml")
        group.attach(host, "north")
    group.call("invoke", "bob", "close")
    group.call("submit", "ada", "broadcast", b"to all")
    group.call("submit", "ada", "send", "bob", interrupted_group.LARGE)
    group.call("invoke", "ada", "close")
    wait(lambda: interrupted_group.host_record(group, "north", "bob")["spooled"] == 2, "the messages are spooled")
    group.stop("north")


def record_encodings(release: Release, home: Path, code: Path) -> None:
    with Deployment(home, code) as released:
        release.save("agent-state", released.call("function", "tests.compat.encodings_of_release", "agent_state"))
        vectors = code / "roamcast/tests/vectors"
        release.save("frames", released.call("function", "tests.compat.encodings_of_release", "frames", vectors))


def record_surface(release: Release, home: Path, code: Path) -> None:
    manual, source = Manual(code / "roamcast"), log_surface.parse(code / "roamcast")
    with Deployment(home, code, RECORDED_AT) as released:
        names = released.call("function", "tests.compat.python_surface", "public_names", python_surface.MODULES)
        python = released.call("function", "tests.compat.python_surface", "describe", [*names, *python_surface.NAMES])
        release.save("python", manual.python(python))
        release.save("options", manual.options(released.call("function", "tests.compat.option_surface", "describe")))
        release.save("output", manual.output(output_surface.describe(released)))
    logged = {"events": log_surface.event_names(source), "loggers": log_surface.logger_names(source)}
    release.save("log-names", {kind: sorted(found & manual.words) for kind, found in logged.items()})


def record_devices(release: Release, home: Path, code: Path) -> None:
    with FaultInjector() as faults, Deployment(home, code, RECORDED_AT) as group:
        replaced_devices.interrupt(group, faults)
    pack_home(release, "devices", home)
    with Deployment(home, code, NEXT_DAY) as group:
        replaced_devices.check(group)


def record_services(release: Release, home: Path, code: Path) -> None:
    with Deployment(home, code, RECORDED_AT) as group:
        release.save("services", Manual(code / "roamcast").output(service_surface.describe(group)))


def record_bridge(release: Release, home: Path, code: Path) -> None:
    with new_server() as server:
        with Deployment(home, code, RECORDED_AT) as group:
            metrics = backend.interrupt(group, url := server.create_database())
        release.save("bridge-metrics", metrics)
        release.save("sql", sql_surface.describe(url))
    pack_home(release, "bridge", home)


def record_typescript(release: Release, home: Path, code: Path) -> None:
    package = code / "roamcast/mh_agent/typescript"
    npm("ci", "--ignore-scripts", "--no-audit", "--no-fund", cwd=package)
    npm("run", "build", cwd=package)
    modules = [path for path in package.glob("dist/**/*") if path.name != "roamcast.min.js"]
    release.pack("typescript-package", package, [package / "package.json", *modules])
    with Deployment(home, code, RECORDED_AT) as group, unfinished_work.new_group(group, devices.STORES) as relay:
        devices.interrupt(group, relay, package)
        clients.interrupt(group, package)
        logins.interrupt(group, package)
    pack_home(release, "typescript-stores", home)


def record_accounts(release: Release, home: Path, code: Path) -> None:
    with Deployment(home, code, RECORDED_AT) as group:
        accounts.interrupt(group)
    pack_home(release, "accounts", home)
    with Deployment(home, code, NEXT_DAY) as group:
        accounts.check(group)


def record_kotlin(release: Release, home: Path, code: Path) -> None:
    target = code / "roamcast/mh_agent/kotlin/target"
    jvm.maven("test-compile", cwd=target.parent)
    adapter = target.glob("test-classes/roamcast/conformance/*")
    release.pack("kotlin-classes", target, [*target.glob("classes/**/*"), *adapter])
    release.save("kotlin", public_api(target / "classes"))
    with Deployment(home, code, RECORDED_AT) as group:
        kotlin_devices.interrupt(group, [target / "classes", target / "test-classes"])
    pack_home(release, "kotlin-states", home)


def record_incomplete(release: Release, home: Path, code: Path) -> None:
    for name, interrupt, check in (
        ("incomplete-return", incomplete_stations.interrupt_return, incomplete_stations.check_return),
        ("incomplete-join", incomplete_stations.interrupt_join, incomplete_stations.check_join),
    ):
        with FaultInjector() as faults, Deployment(home / name, code, RECORDED_AT) as group:
            interrupt(group, faults)
        pack_home(release, name, group.home)
        with Deployment(group.home, code, NEXT_DAY) as group:
            check(group)


def record_forgotten(release: Release, home: Path, code: Path) -> None:
    forgotten_hosts.record(home, code)
    with Deployment(home, code, RECORDED_AT + timedelta(hours=1)) as group:
        holds.interrupt(group)
    pack_home(release, "forgotten-and-held", home)
    with Deployment(home, code, NEXT_DAY) as group:
        start_relocated(group)
        holds.check(group)
        forgotten_hosts.check(group)


def record_nights(release: Release, home: Path, code: Path) -> None:
    eventful_nights.record(home, code)
    for report in home.glob("*/*/report.json"):  # the remedy for a missing log names the folder by its absolute path
        report.write_text(report.read_text().replace(f"{home}/", ""))
    files = [path for folder in ("uploaded", *eventful_nights.OUTPUTS) for path in (home / folder).rglob("*")]
    release.pack("eventful-nights", home, (path for path in files if path.suffix != ".html"))
    for output in eventful_nights.OUTPUTS:
        copy = release.unpack("eventful-nights", home / f"check-{output}")
        with Deployment(copy, code, eventful_nights.AUDITED_AT) as auditor:
            eventful_nights.check(auditor, output)


def write_metadata(release: Release, code: Path) -> None:
    """Make the exported code report its own version, and not that of the installed distribution."""
    (folder := code / f"roamcast-{release}.dist-info").mkdir()
    (folder / "METADATA").write_text(f"Metadata-Version: 2.1\nName: roamcast\nVersion: {release}\n")


PARTS = {
    "source": record_source,
    "audit-source": record_audit_source,
    "group": record_group,
    "encodings": record_encodings,
    "surface": record_surface,
    "devices": record_devices,
    "services": record_services,
    "bridge": record_bridge,
    "typescript": record_typescript,
    "accounts": record_accounts,
    "kotlin": record_kotlin,
    "incomplete": record_incomplete,
    "forgotten": record_forgotten,
    "nights": record_nights,
}
OLDER_DATA = {
    "early-stores": record_early_stores,
    "unspooled": record_unspooled,
    "log-tail": record_log_tail,
    "format-8": record_format_8,
    "tokenless": record_tokenless,
}
"""Data that only certain versions write. These parts are recorded only if they are named."""


def main(*parts: str) -> None:
    known = PARTS | OLDER_DATA
    if unknown := set(parts) - set(known):
        sys.exit(f"unknown part {min(unknown)!r}; choose from {', '.join(known)}")
    with tempfile.TemporaryDirectory(prefix="roamcast-") as scratch:
        code = export(LATEST.commit, Path(scratch, "code"))
        write_metadata(LATEST, code)
        for part in parts or PARTS:
            home = Path(scratch, part)
            home.mkdir()
            known[part](LATEST, home, code)
            print(f"recorded {part}")


if __name__ == "__main__":
    main(*sys.argv[1:])
