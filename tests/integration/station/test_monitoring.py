"""Health, metrics, the status of a fleet and the live page, on running stations."""

from __future__ import annotations

import json
import shutil
import socket
import threading
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest
from playwright.sync_api import expect
from prometheus_client.parser import text_string_to_metric_families

from examples.support.ports import free_port
from roamcast.middleware.model import packs
from roamcast.middleware.model.host_frames import Data, Uack
from roamcast.middleware.model.settings import MIB, MS, SECOND
from roamcast.mss_station.cli import main
from roamcast.mss_station.errors import StoreBusy
from roamcast.mss_station.monitoring import exporter, health, host_scan, server
from roamcast.mss_station.monitoring.health import Reason, ask_health
from roamcast.mss_station.monitoring.routes import serving
from roamcast.mss_station.monitoring.sampler import Sampler
from roamcast.mss_station.monitoring.snapshot import Faults
from roamcast.mss_station.store import Store
from roamcast.mss_station.system.control import ask
from roamcast.transport.identity.curve import generate
from tests.support.browser import open_page
from tests.support.fetching import fetch
from tests.support.tools import run_tool
from tests.support.waiting import until
from tests.unit.calls import counting_calls
from tests.unit.mss_station.monitoring.snapshots import READY, SOUTH, snapshot

pytestmark = pytest.mark.usefixtures("short_timers")

MakeGroup = Callable[[int], Any]
Run = Callable[..., tuple[int, str]]
PATIENCE_MS = 60_000


@pytest.fixture(autouse=True)
def patient_port(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep a busy machine from looking like a slow client or a stuck loop."""
    monkeypatch.setattr(server, "TIMEOUT_S", 600)
    monkeypatch.setattr(health, "STUCK_AFTER", 600 * SECOND)


@pytest.fixture
def run(capsys: pytest.CaptureFixture[str]) -> Run:
    def command(*arguments: object) -> tuple[int, str]:
        capsys.readouterr()
        code = main([str(argument) for argument in arguments])
        printed = capsys.readouterr()
        return code, printed.out + printed.err

    return command


def scrape(port: int) -> dict[tuple[str, ...], float]:
    families = text_string_to_metric_families(fetch(port, "/metrics").text)
    return {(each.name, *each.labels.values()): each.value for family in families for each in family.samples}


def await_reason(running: Any, port: int, reason: Reason | None) -> None:
    """Wait until the command, the probe and the metrics all give `reason`."""
    until(lambda: ask_health(running.path).reason is reason, f"health gives {reason}")
    status, start = (200, "ready") if reason is None else (503, f"not ready ({reason}): ")
    until(lambda: (got := fetch(port, "/readyz")).status == status and got.text.startswith(start), f"/readyz: {start}")
    key = ("roamcast_ready",) if reason is None else ("roamcast_not_ready", reason)
    until(lambda: scrape(port)[key] == 1, f"{key} is 1")


def configure(running: Any, **changes: int) -> None:
    def apply(engine: Any) -> None:
        engine.open_tick()
        engine.configure(replace(engine.settings, **changes))

    running.call(apply)


def attach(group: Any, credential: Any) -> Any:
    host = group.host(credential, 1)
    host.attach()
    return host


# ---- health ----


def test_health_needs_a_first_answer_and_a_second_copy(make_group: MakeGroup, run: Run) -> None:
    group, port = make_group(2), free_port()
    group.configure("copies", "2")
    code, text = run("health", group.path("s1"))
    assert code == 3 and text.startswith("not ready (stopped): no station runs on")

    first = group.start("s1", http=str(port))
    await_reason(first, port, Reason.AWAITING_PEER)
    assert run("status", first.path)[0] == 0
    code, text = run("health", first.path, "--timeout", "1min")
    assert code == 1 and "start a peer" in text and "\nproblem (peer_down): no link to s2: " in text

    second = group.start("s2")
    await_reason(first, port, None)
    until(lambda: run("health", first.path) == (0, "ready\n"), "no problem is left")

    second.stop()
    await_reason(first, port, Reason.NO_SECOND_COPY)
    code, text = run("health", first.path, "--json", "--timeout", "1min")
    assert (code, json.loads(text)["ready"], json.loads(text)["reason"]) == (1, False, "no_second_copy")
    assert "not accepted: no peer stores a second copy" in run("status", first.path)[1]


def test_a_low_disk_a_full_log_and_a_closed_store_are_reasons(
    make_group: MakeGroup, monkeypatch: pytest.MonkeyPatch
) -> None:
    group, port = make_group(1), free_port()
    credential = group.enrol("ann")
    running = group.start("s1", http=str(port))
    await_reason(running, port, None)

    with monkeypatch.context() as patch:
        patch.setattr(shutil, "disk_usage", lambda path: SimpleNamespace(total=1_000 * MIB, free=90 * MIB))
        await_reason(running, port, Reason.DISK_LOW)
    await_reason(running, port, None)

    def fail(*arguments: object) -> None:
        raise StoreBusy("the store is locked")

    with monkeypatch.context() as patch:
        patch.setattr(Store, "commit", fail)
        group.host(credential, 1).hello()
        await_reason(running, port, Reason.STORE_FAILED)
        assert fetch(port, "/healthz").status == 200, "a restart would not help"
    await_reason(running, port, None)

    configure(running, retain_rows=0)
    running.call(lambda engine: (engine.open_tick(), engine.core.set_uplinks(None)))
    await_reason(running, port, Reason.BACKPRESSURE)


def test_a_retiring_station_is_not_ready(make_group: MakeGroup) -> None:
    group = make_group(2)
    first = group.start("s1", alone=True)
    until(lambda: ask_health(first.path).ready, "s1 is ready")
    first.call(lambda engine: (engine.open_tick(), engine.core.retire(2)))
    assert ask_health(first.path, 60).reason is Reason.RETIRING


def test_a_stuck_loop_fails_both_probes(make_group: MakeGroup, run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    port = free_port()
    running = make_group(1).start("s1", http=str(port))
    await_reason(running, port, None)
    is_stuck, may_continue = threading.Event(), threading.Event()
    running.call(lambda engine: engine.loop.every_second(lambda: (is_stuck.set(), may_continue.wait())))
    try:
        assert is_stuck.wait(60)
        with monkeypatch.context() as patch:
            patch.setattr(health, "STUCK_AFTER", SECOND // 4)
            until(lambda: fetch(port, "/healthz").status == 503, "/healthz fails")
            assert fetch(port, "/readyz").text.startswith("not ready (stuck)")
        code, text = run("health", running.path, "--timeout", "100ms")
        assert code == 3 and text.startswith("not ready (stuck)")
    finally:
        may_continue.set()
    await_reason(running, port, None)


# ---- metrics ----


def test_metrics_count_each_message_of_a_pack(make_group: MakeGroup) -> None:
    group, port = make_group(1), free_port()
    credentials = [group.enrol(name) for name in ("annabel", "robert")]
    await_reason(group.start("s1", http=f"127.0.0.1:{port}"), port, None)
    ann, bob = (attach(group, credential) for credential in credentials)
    ann.send(Data(1, 5, ann.at, "robert", packs.pack([b"x"] * 5), count=5))
    ann.send(Data(1, 8, ann.at, "nobody", packs.pack([b"x"] * 3), count=3))
    bob.next_entries()
    names = [(f"roamcast_{name}_total",) for name in ("messages_accepted", "messages_refused", "deliveries")]
    until(lambda: list(map(scrape(port).get, names)) == [5, 3, 8], "the messages and the refusals are counted")


def test_metrics_count_messages_and_name_no_host(make_group: MakeGroup) -> None:
    group, port, other_port = make_group(2), free_port(), free_port()
    credentials = [group.enrol(name) for name in ("annabel", "robert")]
    with (group.path("s2") / "station.toml").open("a") as file:
        file.write(f'http = "127.0.0.1:{other_port}"\n')
    first = group.start("s1", http=f"127.0.0.1:{port}")
    group.start("s2")
    await_reason(first, port, None)
    ann, bob = (attach(group, credential) for credential in credentials)
    for number, to in enumerate(["robert", None, "nobody"], start=1):
        ann.send(Data(1, number, ann.at, to, b"x" * 1_000))
    bob.next_entries()

    found = until(lambda: (got := scrape(port))["roamcast_messages_refused_total",] and got, "the refusal is counted")
    assert found["roamcast_messages_accepted_total",] == 2 and found["roamcast_messages_refused_total",] == 1
    assert 2_000 < found["roamcast_accepted_bytes_total",] < 2_500
    assert found["roamcast_hosts_enrolled",] == found["roamcast_hosts_attached",] == 2
    assert found["roamcast_commit_duration_seconds_count",] == found["roamcast_operations_total", "commits"] > 0
    assert found["roamcast_messages_replicated_total",] == 0
    until(lambda: scrape(other_port).get(("roamcast_messages_replicated_total",)) == 2, "s2 has stored both")
    text = fetch(port, "/metrics").text
    assert "annabel" not in text and "robert" not in text
    assert run_tool("promtool", "check", "metrics", input=text) == (0, "")


def test_a_connection_that_is_dropped_for_an_oversize_frame_is_counted(make_group: MakeGroup) -> None:
    group, port = make_group(1), free_port()
    credential = group.enrol("ann")
    await_reason(group.start("s1", http=str(port)), port, None)
    ann = attach(group, credential)
    assert scrape(port)["roamcast_connections_ended_total", "hosts"] == 0
    ann.send_bytes(bytes(MIB))
    until(lambda: scrape(port)["roamcast_connections_ended_total", "hosts"], "the connection is counted")


def test_messages_flow_while_a_scrape_hangs(make_group: MakeGroup, monkeypatch: pytest.MonkeyPatch) -> None:
    group, port = make_group(1), free_port()
    credential = group.enrol("ann")
    running = group.start("s1", http=str(port))
    await_reason(running, port, None)
    is_hanging, may_continue = threading.Event(), threading.Event()
    monkeypatch.setattr(exporter, "exposition", lambda *_: (is_hanging.set(), may_continue.wait(), b"")[-1])

    def provoke_rendering() -> bool:
        with closing(socket.create_connection(("127.0.0.1", port))) as scraper:
            scraper.sendall(b"GET /metrics HTTP/1.1\r\n\r\n")
            return is_hanging.wait(0.3)

    def accepted() -> int | None:
        return json.loads(fetch(port, "/page.json").text)["snapshot"]["counters"].get("messages_accepted")

    try:
        until(provoke_rendering, "a scrape hangs")
        ann = attach(group, credential)
        ann.broadcast(1, b"hello")
        assert ann.receive(Uack).last_number == 1
        until(accepted, "new snapshots are published")
    finally:
        may_continue.set()


# ---- the status of a fleet ----


def add_absent_hosts(running: Any, names: list[str]) -> None:
    for name in names:
        assert ask(running.path, {"command": "hosts enrol-many", "hosts": [{"name": name, "key": generate().public}]})[
            "ok"
        ]


def test_the_status_of_a_fleet(make_group: MakeGroup, run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    samplers: list[Sampler] = []
    take = Sampler.take
    monkeypatch.setattr(Sampler, "take", lambda self: samplers.append(self) or take(self))
    group = make_group(1)
    credential = group.enrol("ann")
    running = group.start("s1")
    path = running.path
    configure(running, collect_interval=50 * MS, spool_grace=MS)
    ann = attach(group, credential)

    def calls_per_snapshot(engine: Any) -> int:
        with counting_calls() as calls:
            take(samplers[0])
        return calls.count

    until(lambda: ask_health(path).ready, "the station is ready")
    small = running.call(calls_per_snapshot)
    add_absent_hosts(running, [f"van-{number:02}" for number in range(60)])
    assert "no host has a problem; see --host NAME and --all-hosts" in run("status", path)[1]

    for number in range(1, 26):
        ann.send(Data(1, number, ann.at, f"van-{number:02}", b"x" * 100 * number))
    until(lambda: running.status()["host_totals"]["with_backlog"] == 25, "the messages are in the backlog")
    assert running.call(calls_per_snapshot) < small + 60, "not even one call per host"

    whole = running.status()
    slices = []
    step = host_scan.HostScan.step
    monkeypatch.setattr(host_scan, "SLICE_HOSTS", 7)
    monkeypatch.setattr(host_scan.HostScan, "step", lambda self, core: slices.append(1) or step(self, core))
    sliced = json.loads(run("status", path, "--json")[1])
    assert len(slices) == 9 and sliced["attached"] == ["ann"] and sliced["host_totals"] == whole["host_totals"]
    assert sliced["records"][1:] == whole["records"][1:] and len(sliced["records"]) == 61

    text = run("status", path)[1]
    assert "hosts: 61 enrolled in the group; here 1 attached, 60 absent, 25 with a backlog\n" in text
    listed = [line.split()[0] for line in text.splitlines() if line.startswith("van-")]
    assert listed == [f"van-{number:02}" for number in range(25, 5, -1)]
    assert "20 of 25 hosts with problems" in text
    assert [each["host"] for each in json.loads(run("status", path, "--summary", "--json")[1])["records"]] == listed
    assert run("status", path, "--all-hosts")[1].count("\nvan-") == 60

    code, text = run("status", path, "--host", "van-03")
    assert code == 0 and text.startswith("host van-03: not attached here; its last known station is s1\n")
    assert text.count("\nvan-") == 1
    assert run("status", path, "--host", "ann")[1].startswith("host ann: attached here\n")
    code, text = run("status", path, "--host", "van-3")
    assert code == 2 and "'van-3' is not enrolled" in text


def test_a_status_that_cannot_read_the_backlog_fails_alone(
    make_group: MakeGroup, run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    running = make_group(1).start("s1")

    def fail(*arguments: object) -> None:
        raise StoreBusy("the store is locked")

    with monkeypatch.context() as patch:
        patch.setattr("roamcast.middleware.station.status.CoreStatus.hosts", fail)
        assert run("status", running.path) == (3, "mss-station: the store is locked\n")
    assert run("status", running.path)[0] == 0


# ---- the page ----


def test_the_page_follows_the_station(make_group: MakeGroup) -> None:
    group, port = make_group(2), free_port()
    origin = f"http://127.0.0.1:{port}/"
    credential = group.enrol("ann")
    first = group.start("s1", http=str(port))
    expect.set_options(timeout=PATIENCE_MS)
    with open_page(width=360) as page:
        errors: list[object] = []
        requested: list[str] = []
        page.on("pageerror", errors.append)
        page.on("console", lambda line: "Failed to load" in line.text or errors.append(line.text))
        page.on("request", lambda request: requested.append(request.url))
        page.goto(origin)
        verdict = page.get_by_role("status")
        expect(verdict).to_contain_text("No station within reach accepts messages")
        expect(page.locator("#problems")).to_contain_text("no peer station has answered")
        expect(page.locator("#problems")).to_contain_text("no link to s2")

        group.start("s2")
        expect(page.locator("#verdict-title")).to_have_text("Ready")
        expect(page.locator("#links tr")).to_contain_text("s2linked")
        attach(group, credential).broadcast(1, b"hello")
        expect(page.locator("#attached .value")).to_have_text("1")
        expect(page.locator("#messages")).to_contain_text("Messages accepted since the start1")

        first.stop()
        expect(verdict).to_contain_text("No answer")
        expect(page.locator("#data")).to_have_class("outdated")

        markup = "<img src=x onerror=alert(1)>" + "w" * 80
        report = replace(READY, problems=((markup, markup),))
        hostile = snapshot(peers=(replace(SOUTH, id=markup, report=report),), faults=Faults(upload=markup))
        with serving(f"tcp://127.0.0.1:{port}", int) as site:
            site.publish(hostile)
            expect(page.locator("#verdict-title")).to_have_text("Ready, with problems")
            site.publish(replace(hostile, taken_at=4 * SECOND, counters=(("messages_accepted", 6_000),)))
            expect(page.locator("#accepted .value")).to_have_text("1,500")
            for part in ("#stations", "#links", "#problems"):
                expect(page.locator(part)).to_contain_text(markup)
            assert page.locator("img").count() == 0
            assert page.locator("html").evaluate("html => html.scrollWidth <= html.clientWidth")
        assert not errors and all(url.startswith(origin) for url in requested)
