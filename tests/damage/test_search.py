"""No flipped bit in a station's store changes what hosts receive, and the search would notice one that did."""

from dataclasses import replace

import pytest

from tests.damage import stories
from tests.damage.flips import choose_flip
from tests.damage.layout import FILE, query
from tests.damage.search import GROUP_EVERY, searching, tally
from tests.damage.trials import Result
from tests.damage.verdicts import Outcome, judge

EMPTY = {"held": "It has rows only for a moment, while a retiring station hands over its hosts."}
"""The tables that have no row in either sample, with the reason."""


@pytest.fixture(scope="module")
def search(tmp_path_factory):
    with searching(tmp_path_factory.mktemp("samples")) as search:
        yield search


def check(search, seeds, **options):
    findings = [search.try_seed(seed, **options) for seed in seeds]
    print(tally(findings))
    failures = [f"{each}\n{search.command(each.seed, **options)}" for each in findings if each.outcome.is_failure]
    assert not failures, "\n".join(failures)


def test_a_short_search(search, seed):
    check(search, range(seed, seed + 50))


@pytest.mark.long
@pytest.mark.parametrize("batch", range(50))
def test_a_hundred_flips(search, seed, batch):
    check(search, range(100 * seed, 100 * seed + 100))


@pytest.mark.long
@pytest.mark.full("0")
@pytest.mark.parametrize("batch", range(30))
def test_processes_alone_and_in_a_group(search, seed, batch):
    check(search, (GROUP_EVERY * seed, GROUP_EVERY * seed + 1), has_processes=True)


def test_only_the_listed_tables_are_empty(search):
    alone, group = search.alone.layout, search.group.layout
    assert alone.spans.keys() - alone.having("leaf cell") - group.having("leaf cell") == {FILE, *EMPTY}


def test_the_backlog_and_its_indexes_have_several_levels(search):
    trees = query(search.alone.sample.store, "SELECT name FROM sqlite_master WHERE tbl_name = 'backlog' AND rootpage")
    assert {"backlog", *(name for (name,) in trees)} <= search.alone.layout.having("interior cell")


def test_the_layout_has_each_row_and_no_byte_twice(search):
    path, spans = search.group.sample.store, search.group.layout.spans
    offsets = [offset for parts in spans.values() for part in parts.values() for span in part for offset in span]
    assert len(offsets) == len(set(offsets))
    assert [(len(spans["backlog"]["leaf cell"]),)] == query(path, "SELECT count(*) FROM backlog")
    assert spans[FILE].keys() == {"file header", "pointer map", "freelist trunk"}
    content = path.read_bytes()
    overflow = b"".join(content[span.start : span.stop] for span in spans["backlog"]["overflow content"])
    assert stories.LARGE[-5_000:] in overflow


@pytest.mark.long
def test_the_seeds_reach_every_table_and_every_kind_of_part(search):
    layout = search.group.layout
    flips = [choose_flip(layout, seed) for seed in range(5_000)]
    assert {flip.owner for flip in flips} == layout.spans.keys()
    assert {flip.part for flip in flips} == {part for parts in layout.spans.values() for part in parts}


@pytest.mark.parametrize("name", ["alone", "group"])
def test_the_undamaged_run_delivers_archives_and_trims(search, name):
    right = getattr(search, name).right
    messages = {host: [each for each in right.events[host] if isinstance(each, dict)] for host in stories.HOSTS}
    others = [each for host in stories.HOSTS for each in right.events[host] if isinstance(each, str)]
    assert all("state='subscribed'" in each for each in others)
    for host, sent in ("bob", stories.DIRECT), ("bob", stories.POSITIONS), ("cy", stories.SPOOLED + stories.NEWS):
        assert [event["body"] for event in messages[host] if event["body"] in sent] == sent
    retained = {event["topic"] for event in messages["dee"] if event["retained"]}
    assert retained == {"state", "news", "pos.ada", "pos.dee"}
    assert {"PutBacklog", "TrimBacklog", "DropRows", "DropInbox"} <= right.writes


RIGHT = Result({"bob": [1, 2, 3]}, is_finished=True)
DAMAGED = "station.db: damaged (a checksum is wrong)"
STOPPED = Result({"bob": [1]}, stop_reason=DAMAGED, backup_refusal=DAMAGED)


@pytest.mark.parametrize(
    ("result", "outcome"),
    [
        (replace(RIGHT, backup_refusal=DAMAGED), Outcome.RIGHT),
        (STOPPED, Outcome.STOPPED),
        (replace(RIGHT, events={}), Outcome.WRONG),
        (replace(RIGHT, events={"bob": [1, 2, 3, "Discontinuity()"]}), Outcome.WRONG),
        (replace(STOPPED, events={"bob": [1, 3]}), Outcome.WRONG),
        (replace(STOPPED, is_finished=True), Outcome.WRONG),
        (replace(STOPPED, stall="waiting for a receipt"), Outcome.HANG),
        (replace(STOPPED, exception="InvariantError"), Outcome.CRASH),
        (replace(STOPPED, stop_reason=None), Outcome.CRASH),
        (replace(STOPPED, stop_reason="/damaged/station.db: belongs to station 'r1'"), Outcome.UNCLEAR),
        (replace(STOPPED, backup_refusal=None), Outcome.BACKUP),
    ],
)
def test_verdicts(result, outcome):
    assert judge(result, RIGHT)[0] is outcome
