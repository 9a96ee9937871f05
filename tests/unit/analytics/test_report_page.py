"""The report's page is always one small, well-formed file, and never treats untrusted text as HTML."""

from __future__ import annotations

from typing import Any

import pytest

from roamcast.analytics.model.days import WHOLE
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.nightly.nights import Night
from roamcast.analytics.report.kinds import KINDS
from roamcast.analytics.report.leads import LEADS
from roamcast.analytics.report.page import page
from roamcast.analytics.report.plain import text
from roamcast.analytics.report.summary import summary
from tests.support.synthetic_logs import Group, Shape
from tests.unit.analytics import audit_world
from tests.unit.analytics.audit_world import A, story
from tests.unit.analytics.auditing import audit, run_night
from tests.unit.analytics.html_pages import SVG, checked
from tests.unit.analytics.reports import DAY, about, night, skipped, summary_of


def test_each_verdict_has_its_word_and_its_shape() -> None:
    pages = {
        "clean": page(summary_of()),
        "violated": page(summary_of(skipped(story()))),
        "undecided": page(summary_of(whole=False)),
    }
    icons = set()
    for verdict, made in pages.items():
        checked(made)
        assert f"<h1>{verdict.capitalize()}</h1>" in made
        icons.add(SVG.findall(made)[0])
    assert len(icons) == 3


@pytest.mark.usefixtures("without_charts")
def test_a_violation_is_reported_with_its_rows() -> None:
    words = "".join(checked(page(summary_of(skipped(story())))).words)
    assert "Host ann never acknowledged 1:5, and session 2 at station station2 marks it as delivered" in words
    assert "A host went past one of its messages" in words
    assert "session 2 of ann begins" in words and "station2-2.log" in words


@pytest.mark.usefixtures("without_charts")
def test_a_finding_says_who_missed_whose_message_and_when_before_any_id() -> None:
    made = summary_of(skipped(story()))
    second = (story().find(2, "order", slot=2, n=3)[0] - audit_world.NOON) // 1_000_000
    lead = f"host ann missed the broadcast that bob sent on 2027-01-15 at 12:00:{second} UTC (key bob/77/2)"
    assert made["findings"][0]["examples"][1]["lead"] == lead
    for shown in ("".join(checked(page(made)).words), text(made)):
        assert 0 < shown.index(f"H{lead[1:]}.") < shown.index("2:3")


@pytest.mark.usefixtures("without_charts")
def test_headings_say_what_to_do_and_what_is_not_known() -> None:
    made = page(summary_of(skipped(story())))
    assert "<b>What to do:</b> Ask the sender" in made
    assert "a journal, in which the agent records" in made.split("<h2>What the logs cannot show</h2>")[1]


@pytest.mark.usefixtures("without_charts")
def test_equal_doubts_are_listed_once() -> None:
    made = summary_of(whole=False)
    doubts = [made["coverage"]["doubts"][0] | {"witness": f"host {name} is in doubt"} for name in ("ann", "ann", "bob")]
    made["coverage"] |= {"doubts": doubts, "doubt_count": 5}
    for shown in (page(made), text(made)):
        assert [shown.count(each) for each in ("ann is in doubt", "bob is in doubt", "and 2 more")] == [1, 1, 1]


def test_every_lead_belongs_to_a_kind_of_finding() -> None:
    assert LEADS.keys() <= KINDS.keys()


def test_missing_logs_are_reported_before_the_plots() -> None:
    made = page(summary_of(whole=False))
    assert 0 < made.index("What is missing") < made.index("The day")
    assert "The log of station station1 ends before the end of the day" in made and "Provisional" in made


def test_an_empty_night_has_no_broken_plots() -> None:
    made = page(summary(run_night([], DAY, CarriedState()), about()))
    assert len(SVG.findall(made)) == 1
    checked(made)
    assert "Nothing was delivered." in made


def test_a_busy_night_has_all_plots() -> None:
    made = page(
        summary(
            Night(audit(Group(Shape(300, stations=3, hosts=10, moves=2, direct=0.0)).segments()), CarriedState(WHOLE)),
            about(WHOLE),
        )
    )
    checked(made)
    assert len(SVG.findall(made)) == 9


HOSTILE = [
    "<script>alert(1)</script>", '"><img src=x onerror=alert(1)>', "</title></style><h1>Clean</h1>", "&lt;b&gt; &amp;",
    "שלום עולם", "\u202egnorw", "a\x1b[2Jb\nCLEAN: all is well", "x" * 5_000, "", "  ", "]]>", "{0}%s",
]  # fmt: skip


@pytest.fixture(scope="module")
def ordinary_tags() -> set[str]:
    return checked(page(summary_of(skipped(story())))).seen


@pytest.mark.full("<script>alert(1)</script>", '"><img src=x onerror=alert(1)>', "a\\x1b[2Jb\\nCLEAN: all is well")
@pytest.mark.long
@pytest.mark.parametrize("name", HOSTILE)
def test_names_are_only_names(name: str, ordinary_tags: set[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(audit_world.NAMES, A, name)
    made = summary(night(skipped(story())), about(group=name, logs=name))
    html = page(made)
    parser = checked(html)
    assert parser.seen == ordinary_tags
    assert "\u202e" not in html and "\x1b" not in html
    assert len(html) < 60_000
    lines = text(made)
    assert lines.startswith("VIOLATED: ") and "\nCLEAN" not in lines and "\x1b" not in lines and "\u202e" not in lines
    assert max(map(len, lines.splitlines())) < 1_000


def grown(made: dict[str, Any]) -> dict[str, Any]:
    """As bad as it can be: every kind, all examples, long and hostile texts, very many stations."""
    bad = "<&\"'>" * 120
    spot = {"what": bad, "station": 1, "segment": 1, "row": 1, "wall": 1_800_000_000_000_000, "file": bad}
    example = {
        "host": bad, "station": 1, "wall": 1, "count": 9, "witness": bad, "message": "1:1", "other": "",
        "place": None, "other_place": None, "sender": bad, "lead": bad, "log": [spot] * 10,
        "key": bad[:100], "other_key": bad[1:100],
    }  # fmt: skip
    made["findings"] = [
        {"kind": kind, "severity": severity, "count": 10**9, "rows": 10**6, "hosts": 10**5,
         "remedy": KINDS[kind].remedy, "examples": [example] * 100}
        for kind in KINDS for severity in ("violation", "undecided", "info")
    ]  # fmt: skip
    made["stations"] = [{**made["stations"][0], "station": i, "id": bad} for i in range(1, 1_024)]
    host = {**made["hosts"]["worst"][0], "host": bad, "why": bad}
    made["hosts"] |= {"worst": [host] * 100, "slowest": [{**host, "p99_us": 10**13}] * 12}
    made["counts"]["hosts"] = 10**6
    made["run"] = dict.fromkeys(made["run"], bad) | {"begun": 1, "ended": 2, "previous": DAY, "reopened": [DAY] * 7}
    return made


@pytest.mark.long
def test_the_page_is_small_whatever_happens() -> None:
    made = grown(summary_of(skipped(story())))
    html = page(made)
    checked(html)
    assert "Lost" in html
    text(made)
