"""`roamcast-audit --message` and `--host`: timelines from the published tables."""

from __future__ import annotations

import re
from pathlib import Path
from typing import BinaryIO

import pytest

from roamcast.analytics import cli
from roamcast.analytics.model.days import WHOLE
from roamcast.analytics.report import timeline
from roamcast.analytics.report.names import Names
from roamcast.analytics.report.publish import publish
from roamcast.analytics.report.timeline import Timelines
from roamcast.analytics.storage.directory import DirectoryOutput
from roamcast.middleware.model.delivery_log import DIGEST_MODULUS, entry_hash
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics.audit_world import A, B, C, World, resent_broadcast, resume, story
from tests.unit.analytics.auditing import engine, run_whole
from tests.unit.analytics.reports import about, skipped
from tests.unit.analytics.restating_world import RestatingWorld
from tests.unit.analytics.topic_world import TOPIC, families, topics

pytestmark = pytest.mark.usefixtures("without_charts")

UNCHECKED = "; UNCHECKED: a delivery from a station before version 0.6.0"


def published(world: World, out: Path) -> Timelines:
    publish(DirectoryOutput(out), run_whole(world.segments(size=1000)), about(WHOLE))
    return Timelines(engine(), DirectoryOutput(out), WHOLE)


def events(text: str) -> list[tuple[str, ...]]:
    """Return the station and the text of each line of the table."""
    return [tuple(re.split(r"\s{2,}", line)[1:3]) for line in text.splitlines() if line.startswith("2027")]


def is_receipt(event: str) -> bool:
    return event.startswith("acknowledges ")


def test_tables_that_are_replaced_while_they_are_read_are_refused(tmp_path: Path) -> None:
    night = run_whole(story().segments(size=1000))

    class Replaced(DirectoryOutput):
        def open(self, path: str) -> BinaryIO:
            if path.endswith("orders.parquet"):
                publish(self, night, about(WHOLE, run="second"))
            return super().open(path)

    publish(DirectoryOutput(tmp_path), night, about(WHOLE))
    with pytest.raises(timeline.NotInTables, match="was replaced while it was read"):
        Timelines(engine(), Replaced(tmp_path), WHOLE)


def test_each_message_has_its_own_timeline(tmp_path: Path) -> None:
    timelines = published(story(), tmp_path)
    assert "1:4 is accepted" in timelines.of_message(1, 4)
    assert "1:5 is accepted" in timelines.of_message(1, 5)


def test_a_direct_message(tmp_path: Path) -> None:
    text = published(story(), tmp_path).of_message(1, 4)
    assert events(text) == [
        ("station1", "1:4 is accepted: a direct message to bob, key ann/4294967291/2, sent at session 1, position 5"),
        ("station1", "1:4 is ordered at position 6"),
        ("station2", "1:4 is ordered at position 6"),
        ("station2", f"bob acknowledges it in session 1, position 6{UNCHECKED}"),
    ]
    assert "station1-1.log row" in text and "Pending for no host." in text and "No findings." in text


def test_only_unchecked_deliveries_are_marked_unless_the_tables_are_older(tmp_path: Path) -> None:
    world = story()
    hashes = [entry_hash(*values[1:4]) for _, _, values in world.journal[C]]
    _, _, ack = world.find(1, "ack", host=C, c=world.acked[C])
    ack += [world.acked[C] + 1, len(hashes), sum(hashes) % DIGEST_MODULUS]
    timelines = published(world, tmp_path)
    assert [timelines.of_host(name).count(UNCHECKED) for name in ("ann", "bob", "cid")] == [5, 6, 0]
    (tmp_path / WHOLE / "tables/unchecked.parquet").unlink()
    assert "UNCHECKED" not in Timelines(engine(), DirectoryOutput(tmp_path), WHOLE).of_host("bob")


def test_a_delivery_that_only_a_token_acknowledges_precedes_those_of_the_next_session(tmp_path: Path) -> None:
    world = RestatingWorld((A, B))
    world.send(A, to=B)
    world.replicate()
    resume(world, B, 1, world.vector[1], world.vector[1], alone=True)
    world.send(A, to=B)
    world.replicate()
    world.ack(B)
    first, second = (text for _, text in events(published(world, tmp_path).of_host("bob")) if is_receipt(text))
    assert "session 1" in first and "(as its next session reports)" in first and "session 2" in second


def test_a_refusal_does_not_read_as_a_delivery(tmp_path: Path) -> None:
    world = RestatingWorld((A, B))
    message = world.send(A)
    world.change(1, "order", {"slot": message[0], "n": message[1]}, kind=Kind.REFUSED, addressee=A)
    world.ack(A)
    text = published(world, tmp_path).of_message(*message)
    assert "accepted" not in text and "ann acknowledges the refusal" in text


def test_a_topic_message_reaches_its_subscribers_only(tmp_path: Path) -> None:
    timelines = published(topics(), tmp_path)
    assert re.findall(r"(\w+) acknowledges", timelines.of_message(2, 3)) == ["ann"]


def test_topics_have_their_names_unless_the_tables_are_older(tmp_path: Path) -> None:
    night, output = run_whole(topics().segments(size=1000)), DirectoryOutput(tmp_path)
    publish(output, night, about(WHOLE), names=Names.of(night.report, {TOPIC: "news"}))
    text = Timelines(engine(), output, WHOLE).of_host("bob")
    assert "a message on topic news, key " in text and "the presence of host ann, online" in text
    (tmp_path / WHOLE / "tables" / "topics.parquet").unlink()
    assert "a message on topic 7," in Timelines(engine(), output, WHOLE).of_message(2, 3)


def test_a_resent_message_shows_both_entries(tmp_path: Path) -> None:
    world, first, second = resent_broadcast()
    timelines = published(world, tmp_path)
    text = timelines.of_message(*first)
    assert timelines.of_key("cid", 12, 1) == text
    assert "{}:{} is accepted".format(*second) in text and text.count("as a duplicate") == 2
    assert sorted(re.findall(r"(\w+) acknowledges", text)) == ["ann", "bob", "cid"]


def test_a_lost_message_shows_its_finding(tmp_path: Path) -> None:
    text = published(skipped(story()), tmp_path).of_message(2, 3)
    assert "missing (violation): host ann never acknowledged 2:3" in text and "ann acknowledges" not in text
    assert "at station station2 marks it" in text


def test_a_host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(timeline, "LINES_MAX", 2)
    world = story()
    for sender in (B, C, C):
        world.send(sender)
    world.replicate()
    timelines = published(world, tmp_path)
    text = timelines.of_host("ann")
    assert [(station, event.partition(": ")[0]) for station, event in events(text) if not is_receipt(event)] == [
        ("station1", "is enrolled"),
        ("station1", "begins session 1"),
        ("station1", "has acknowledged session 1 up to position 5"),
        ("station1", "1:5 is accepted"),
        ("station1", "is handed off to station2"),
        ("station2", "begins session 2"),
        ("station2", "2:4 is accepted"),
        ("station2", "has acknowledged session 2 up to position 9"),
    ]
    assert "Only the last 2 of its 4 messages" in text and "3 messages still pending:\n  2:5" in text
    assert sum(is_receipt(event) for _, event in events(text)) == 2 and "messages that it received are listed" in text
    assert "Still pending for ann, bob and cid." in timelines.of_message(2, 5)


@pytest.mark.full("topics")
@pytest.mark.long
@pytest.mark.parametrize(
    "world", [story(), resent_broadcast()[0], topics(), families()], ids=["story", "resent", "topics", "families"]
)
def test_a_host_lists_what_it_received(world: World, tmp_path: Path) -> None:
    timelines = published(world, tmp_path)
    deliveries = run_whole(world.segments(size=1000)).report.table("deliveries").to_pylist()
    for host in ("ann", "bob"):
        listed = re.findall(r"acknowledges (\d+):(\d+) in session", timelines.of_host(host))
        acked = [(str(row["slot"]), str(row["n"])) for row in deliveries if row["host"] == host and row["acked"]]
        assert acked and sorted(listed) == sorted(acked)


def test_negative_positions_are_explained(tmp_path: Path) -> None:
    world = story()
    world.change(1, "order", {"slot": 1, "n": 4}, taken_c=-1)
    assert timeline.NEGATIVE_POSITIONS in published(world, tmp_path).of_message(1, 4)
    assert timeline.NEGATIVE_POSITIONS not in published(story(), tmp_path).of_message(1, 4)


def test_a_control_entry_has_its_kind(tmp_path: Path) -> None:
    assert "a control entry, ENROL (a host is enrolled)" in published(story(), tmp_path).of_message(1, 1)


def test_an_acknowledgement_precedes_the_handoff_of_the_same_instant(tmp_path: Path) -> None:
    world = story()
    log = world.logs[1]
    handoff = next(index for index, (_, event, _) in enumerate(log) if event == "handoff")
    ack = max(index for index, (_, event, values) in enumerate(log[:handoff]) if event == "ack" and values[0] == A)
    log[ack:handoff] = [(log[handoff][0], event, values) for _, event, values in log[ack:handoff]]
    text = published(world, tmp_path).of_host("ann")
    assert text.index("has acknowledged session 1") < text.index("is handed off")


def test_the_command(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    published(story(), tmp_path)
    for options, code, said in (
        (["--date", "all", "--message", "1:4"], 0, "Message 1:4: a direct message to bob"),
        (["--date", "all", "--message", "ann/4294967291/2"], 0, "Message 1:4: a direct message to bob"),
        (["--date", "all", "--message", "ann/77/2"], 3, "message ann/77/2 is not in the tables"),
        (["--date", "all", "--message", "o'hara/77/2"], 3, "message o'hara/77/2 is not in the tables"),
        (["--date", "all", "--host", "ann"], 0, "Host ann"),
        (["--date", "all", "--message", "1:99"], 3, "message 1:99 is not in the tables: none of the audited logs"),
        (["--date", "all", "--host", "o'hara"], 3, "no host is named"),
        (["--host", "ann"], 3, "has no report; the latest is all"),
    ):
        assert cli.main(["--out", str(tmp_path), *options]) == code
        assert said in capsys.readouterr()[bool(code)]
