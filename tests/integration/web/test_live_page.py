"""The live page of a station tells the truth about its group, in a browser."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Locator, Page, expect

from examples.support.commands import station_command
from roamcast.mss_station import NotNow
from tests.integration.outcomes import stored
from tests.integration.web.live_page import AILMENTS, WatchedGroup, expect_texts, locked_store, undergo, wrong_clock
from tests.support.browser import open_page
from tests.support.small_volume import run_on_small_volume
from tests.support.waiting import until

GAPS = """() => [...document.querySelectorAll("td[data-label]")].map((cell) => {
    const label = getComputedStyle(cell, "::before");
    const pen = Object.assign(document.createElement("canvas").getContext("2d"), { font: label.font });
    const value = document.createRange();
    value.selectNodeContents(cell);
    const start = cell.getBoundingClientRect().left + parseFloat(getComputedStyle(cell).paddingLeft);
    return value.getBoundingClientRect().left - start - pen.measureText(cell.dataset.label).width;
})"""
"""The pixels between each label of a link and its value."""


@pytest.fixture
def page() -> Iterator[Page]:
    with open_page(width=320) as page:
        errors: list[object] = []
        page.on("pageerror", errors.append)
        yield page
        assert not errors


def fact(page: Page, name: str) -> Locator:
    return page.locator("#waiting div", has=page.get_by_text(name, exact=True)).locator("dd").first


def states(page: Page) -> Locator:
    return page.locator("#stations .state")


@pytest.mark.long
@pytest.mark.full("one-dead")
@pytest.mark.parametrize("ailment", [name for name in AILMENTS if name != "full-disk"])
def test_both_pages_explain_an_ailment_and_its_end(tmp_path: Path, page: Page, ailment: str) -> None:
    def fits(station: str, page: Page) -> None:
        assert page.locator("html").evaluate("html => html.scrollWidth <= html.clientWidth")

    with WatchedGroup(tmp_path) as group:
        undergo(group, page, AILMENTS[ailment], fits)


@pytest.mark.long
def test_both_pages_explain_a_full_disk_and_its_end(tmp_path: Path) -> None:
    (volume := tmp_path / "volume").mkdir()
    run_on_small_volume(volume, "tests.integration.web.live_page_screens", "--on-volume", str(tmp_path), size_mib=64)


@pytest.mark.long
def test_a_problem_is_shown_in_another_cluster(tmp_path: Path, page: Page) -> None:
    (obstacle := tmp_path / "file").touch()
    group = WatchedGroup(tmp_path / "group")
    with (group.station("s3").directory / "station.toml").open("a") as file:
        file.write(f'\n[log]\nupload = "{obstacle}/logs"\n')
    with group:
        s1 = group.station("s1")
        group.admin.settings.set("clusters", "north: s1 s2 / south: s2 s3")
        until(lambda: all(station.status()["clusters"] for station in group.stations), "all stations have the layout")
        group.station("s3").restart()  # this closes a segment
        page.goto(group.urls["s1"])
        expect_texts(page, ("Ready, with problems", "Failing log upload at s3", "mss-station logs upload DIR DEST"))
        expect(states(page)).to_have_text(["Ready", "Ready", "Ready, with problems"])
        with wrong_clock(group):
            expect(states(page).last).to_have_text("Not ready")
            lines = ("\npeer s3 is not ready (clock_wrong): the clock", "\npeer s3 has a problem (upload_failed): ")
            until(lambda: all(map(station_command("status", s1.directory).__contains__, lines)), "status quotes s3")
        group.station("s3").kill()
        expect(states(page).last).to_have_text("No answer")
        until(lambda: re.search(r"\ns3 \(3\) .* unknown ", station_command("status", s1.directory)), "s3 is unknown")


def test_a_locked_store_is_blamed_alone(tmp_path: Path, page: Page) -> None:
    with WatchedGroup(tmp_path) as group:
        s3 = group.station("s3")
        group.watch(page, "s3")
        with locked_store(group):
            until(lambda: not s3.admin.health().problems, "s3 has no problem with its peers")
            expect_texts(page, (f"{s3.directory}/station.db: another process",))
            expect(page.locator("#problems h2")).to_have_text(["Locked store at s3"])
            expect(states(page)).to_have_text(["Ready", "Ready", "Not ready"])
            expect(page.locator("#links td:nth-child(2)")).to_have_text(["linked", "linked"])
            expect(fact(page, "Waiting for absent hosts")).to_have_text("unknown")
            (problem,) = until(lambda: group.station("s1").admin.health().problems, "s1 misses s3")
            assert problem.text.startswith("s3 is linked, but is not ready (store_failed): ")
            status = station_command("status", s3.directory)
            assert "the store is closed" in status and "presence" not in status and "catching up" not in status
            for ask in (lambda: s3.admin.status(host="ada"), s3.admin.topics.activity):
                with pytest.raises(NotNow, match="ask another"):
                    ask()
            page.goto(group.urls["s1"])
            expect_texts(page, ("Locked store at s3",))
            expect(page.locator("#links td:nth-child(2)")).to_have_text(["linked", "linked"])


def test_messages_for_hosts_are_counted_until_they_are_discarded(tmp_path: Path, page: Page) -> None:
    with WatchedGroup(tmp_path, settings={"spool-grace": "1h"}) as group:
        group.agent("robert", "s2").close()
        group.watch(page, "s1")
        expect(fact(page, "Waiting for absent hosts")).to_have_text("none")
        for count, more in ((3, 3), (5, 2), (45, 40)):
            for receipt in [group.ada.send("robert", "hello") for _ in range(more)]:
                stored(receipt)
            expect(fact(page, "Waiting for absent hosts")).to_have_text(f"{count} messages")
        expect(fact(page, "Hosts that they wait for")).to_have_text("1")
        expect(fact(page, "Age of the oldest")).to_have_text(re.compile(r"[\d.]+ (s|min)"))
        expect(page.locator("#waiting code")).to_have_text("mss-station hosts waiting DIR")

        station_command("hosts", "expire", group.station("s2").directory, "robert")
        expect(fact(page, "Waiting for absent hosts")).to_have_text("none")
        expect(fact(page, "Discarded")).to_have_text("45 messages")
        expect_texts(page, ("Ready, with problems", "Messages discarded at s2"))
        assert group.agent("carol", "s3").send("nobody", "hello").wait(60) == "refused"
        expect(fact(page, "Refused")).to_have_text("1 message")
        for url in group.urls.values():
            assert "robert" not in page.request.get(f"{url}page.json").text()
        assert "roamcast_messages_discarded_total 45.0" in page.request.get(f"{group.urls['s2']}metrics").text()


def test_messages_that_were_read_are_kept_only_for_the_station(tmp_path: Path, page: Page) -> None:
    with WatchedGroup(tmp_path, settings={"spool-grace": "1ms"}) as group:
        ada, bob = group.ada, group.agent("bob", "s2")
        group.enrol("carol", "s1")
        group.sync()
        group.station("s3").stop()
        for _ in range(3):
            ada.send("bob", "hello")
            bob.receive(60).ack()
        bob.close()
        stored(ada.send("carol", "hello"))
        until(lambda: group.station("s1").status()["backlog"]["entries"] >= 4, "the messages are in the backlog")
        page.goto(group.urls["s1"])
        expect(fact(page, "Waiting for absent hosts")).to_have_text("1 message")
        expect(fact(page, "Kept for station s3")).to_have_text(re.compile(r"([4-9]|\d\d+) entries"))
        group.start()
        expect(fact(page, "Kept for stations")).to_have_text("none")


def test_hosts_can_come_and_go_while_a_page_counts_their_messages(tmp_path: Path, page: Page) -> None:
    with WatchedGroup(tmp_path, 1) as group:
        group.admin.hosts.enrol_many([f"h{number}" for number in range(500)], tmp_path / "fleet")
        stored(group.ada.broadcast("hello"))
        group.ada.receive(60).ack()
        group.watch(page, "s1")
        expect(fact(page, "Hosts that they wait for")).to_have_text("500")
        for number in range(20):
            group.admin.hosts.enrol(f"new{number}")
            group.admin.hosts.revoke(f"h{number}")
            page.wait_for_timeout(50)  # together, these pauses span a whole count
        expect(fact(page, "Hosts that they wait for")).to_have_text("480")


def test_a_page_that_has_lost_its_station_shows_nothing_healthy(tmp_path: Path, page: Page) -> None:
    with WatchedGroup(tmp_path, 2) as group:
        group.watch(page, "s1")
        gaps = page.evaluate(GAPS)
        assert gaps and min(gaps) >= 8
        group.station("s1").kill()
        expect(page.locator("#verdict-title")).to_have_text("No answer")
        expect(states(page)).to_have_text(["Unknown", "Unknown"])
        assert page.locator(".good").count() == 0
        assert not re.search("Ready|linked|None", page.locator("body").inner_text())
