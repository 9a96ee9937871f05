"""What an audit needs to run unattended: ranges, metrics, alerts, the timer, the index page and retention."""

from __future__ import annotations

import configparser
import json
import re
import shlex
from dataclasses import replace
from pathlib import Path

import pytest

from roamcast.analytics import cli
from roamcast.analytics.model.days import span
from roamcast.analytics.overview.history import Day, History
from roamcast.analytics.overview.page import page
from roamcast.analytics.overview.publish import exposition
from roamcast.analytics.report.reopened import ReopenedDay
from roamcast.analytics.report.totals import Totals
from roamcast.analytics.storage.directory import DirectoryOutput
from tests.compat.releases import V0_1
from tests.support.tools import run_tool
from tests.unit.analytics.html_pages import checked
from tests.unit.analytics.reports import samples
from tests.unit.analytics.uploads import DAYS, audit, report, three_days, upload

pytestmark = pytest.mark.usefixtures("days_are_over")

ROOT = Path(__file__).resolve().parents[3]
DEPLOY = ROOT / "examples" / "deploy"
HOSTILE = '"><script>\n'

TOTALS = Totals(
    verdict="clean", provisional=False, violations=0, undecided=0, messages=5, deliveries=1_234, pending=2,
    hosts_active=3, stations=2, handoffs=1, latency_p50_us=1_500, latency_p99_us=2_000_000, discarded=17,
    online_latency_p50_us=1_000, online_latency_p99_us=30_000,
)  # fmt: skip
HISTORY = {
    "2027-01-10": Day(replace(TOTALS, verdict="violated", violations=2), HOSTILE, 7_000_000, []),
    "2027-01-11": Day(TOTALS, HOSTILE, 8_000_000, [ReopenedDay("2027-01-10", "violated", 2)]),
    "2027-01-15": Day(replace(TOTALS, verdict="undecided", provisional=True, undecided=4), "", 9_000_000, []),
}


@pytest.mark.long
@pytest.mark.usefixtures("without_charts")
def test_a_range_of_days(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    upload(three_days(loses_on=0), tmp_path / "logs", days=2)
    assert audit(tmp_path, f"{DAYS[0]}..{DAYS[2]}", f"--metrics={tmp_path}/audit.prom") == 1
    said = capsys.readouterr().out
    assert re.findall(r"(?m)^(\w+): On (\S+)", said) == list(zip(("VIOLATED", "CLEAN", "UNDECIDED"), DAYS, strict=True))
    assert re.findall(r"  see .*/out/(.*)/report\.html", said) == [DAYS[0], DAYS[2]]
    assert f"{tmp_path}/out/index.html" in said
    text = (tmp_path / "audit.prom").read_text()
    assert text == (tmp_path / "out" / "metrics.prom").read_text()
    found = samples(text)
    assert found["verdict", "undecided"] == 1 and found["day_end_timestamp_seconds",] == span(DAYS[2])[1] / 1e6
    assert found["last_violation_timestamp_seconds",] == report(tmp_path, DAYS[0])["run"]["ended"] // 1_000_000


@pytest.mark.parametrize(
    ("date", "options", "said"),
    [
        ("2027-01-16..2027-01-15", [], "ends before it begins"),
        ("2027-01-15..", [], "not a range"),
        ("2027-01-15..all", [], "not a range"),
        ("2027-01-15..2027-01-18", [], "is not over"),
        ("2027-01-15 .. today", [], "2027-01-18 is not over"),
        ("2027-01-15...2027-01-16", [], "not a valid date"),
        ("2027-01-15..2027-01-16", ["--host=bob"], "from one day"),
        ("all", ["--metrics=audit.prom"], "--date all"),
        ("yesterday", ["--metrics=s3://bucket/audit.prom"], "a local file"),
    ],
)
def test_wrong_use(
    tmp_path: Path, date: str, options: list[str], said: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit, match="2"):
        audit(tmp_path, date, *options)
    assert said in capsys.readouterr().err


@pytest.mark.long
@pytest.mark.usefixtures("without_charts")
def test_the_uploads_that_are_called_settled_may_be_deleted(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    world = three_days()
    upload(world, tmp_path / "logs", days=3)
    assert audit(tmp_path, f"{DAYS[0]}..{DAYS[2]}") == 0
    settled = report(tmp_path, DAYS[2])["settled"]
    assert f"uploaded before {settled['before']} are settled" in capsys.readouterr().out
    assert settled["segments"].keys() == {folder.name for folder in (tmp_path / "logs" / "fleet").iterdir()}
    upload(world, tmp_path / "logs", days=4)
    for folder, last in settled["segments"].items():
        assert settled["before"] <= f"2027-01-{16 + last}", "the first unsettled segment was closed on that day"
        for seq in range(1, last + 1):
            (tmp_path / "logs" / "fleet" / folder / f"{seq:08}.rclog").unlink()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cli, "today", lambda today=cli.today: today().replace(day=19))
        assert audit(tmp_path, "yesterday") == 0
    said = capsys.readouterr().out
    assert "Segments that were uploaded before 2027-01-19 are settled" in said and "prove a violation" in said

    published = {path: path.read_bytes() for path in (tmp_path / "out").rglob("*") if path.is_file()}
    assert audit(tmp_path, f"{DAYS[0]}..{DAYS[2]}") == 3, "a backfill without its logs must not replace a day"
    assert "segment 1 of station north" in capsys.readouterr().err
    assert {path: path.read_bytes() for path in published} == published


# ---- the history and its page ----


@pytest.mark.parametrize("index", ["", "{", "[]", '{"schema": 1, "days": {"x": {"totals": {}}}}'])
def test_the_history_is_rebuilt_from_the_reports_of_a_release(tmp_path: Path, index: str) -> None:
    out = V0_1.unpack("audit", tmp_path) / "audit"
    if index:
        (out / "index.json").write_text(index)
    (out / "2020-01-01").mkdir()
    (out / "2020-01-01" / "report.json").write_text("{}")
    days = History(DirectoryOutput(out)).days
    assert len(days) == 2
    for day, found in days.items():
        counts = json.loads((out / day / "report.json").read_text())["counts"]
        assert (found.totals.verdict, found.totals.deliveries) == ("clean", counts["deliveries"])


def test_the_index_shows_every_day_and_every_gap() -> None:
    made = page(HISTORY)
    links = re.findall(r' href="(.*?)"', made)
    assert set(links) == {f"{day}/report.html" for day in HISTORY}
    words = " ".join(checked(made).words)
    for said in ("1 clean, 1 violated and 1 undecided", "1,234", "1.50 ms", "2.00 s", "--date 2027-01-12..2027-01-14"):
        assert said in words
    assert "2 violations; audited again with late logs" in words and "waits for logs" in words
    assert re.findall(r'class="bar (\w+)"', made) == ["violated", "clean", "undecided"]


def banner(days: dict[str, Day]) -> str:
    section = re.search(r'<section class="verdict (\w+)">.*?</svg>(.*?)</section>', page(days), re.DOTALL)
    return " ".join([section[1], *re.sub(r"<.*?>", "", section[2]).split()])


def test_a_recent_violation_heads_the_index(without_charts: None) -> None:
    violated, clean = HISTORY["2027-01-10"], Day(TOTALS, "", 1, [])
    assert banner({"2027-01-10": violated, "2027-01-16": clean}).startswith(
        "violated Violated on 2027-01-10 A delivery guarantee was broken on 2027-01-10. "
        "The latest audited day, 2027-01-16, is clean."
    )
    old = {"2027-01-10": violated, "2027-01-17": clean}
    assert banner(old).startswith("clean Clean The latest") and "Days with violations" in page(old)
    found_late = old | {"2027-01-17": HISTORY["2027-01-11"]}
    assert "Late logs show violations on 2027-01-10. The latest" in banner(found_late)
    assert banner(found_late | {"2027-01-18": clean}).startswith("violated Violated on 2027-01-10")


def test_the_index_lists_the_days_since_the_last_audited_one(without_charts: None) -> None:
    punctual, late = ({"2027-01-01": Day(TOTALS, "", span(day)[0], [])} for day in ("2027-01-02", "2027-01-04"))
    assert banner(punctual).startswith("clean Clean") and "ot audited" not in page(punctual)
    assert banner(late).startswith("undecided Out of date The latest audited day")
    assert "Add 2 days with <code>--date 2027-01-02..2027-01-03</code>" in page(late)


@pytest.mark.long
@pytest.mark.usefixtures("without_charts")
def test_the_links_and_commands_of_a_report_work(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    home = tmp_path / "ada's audit"
    upload(three_days(loses_on=2), home / "logs")
    assert [audit(home, day) for day in (DAYS[0], DAYS[2], "all")] == [0, 1, 1]
    said = capsys.readouterr().out
    pages = {path.parent.name: checked(path.read_text()) for path in home.glob("out/*/report.html")}
    assert {day: each.links for day, each in pages.items()} == {
        DAYS[0]: ["../index.html"],
        DAYS[2]: [f"../{DAYS[0]}/report.html", "../index.html"],
        "all": [],
    }
    assert all((home / "out" / day / link).exists() for day, each in pages.items() for link in each.links)
    for day, command in zip((DAYS[2], "all"), re.findall(r"Timeline: (.*)", said), strict=True):
        [example] = report(home, day)["findings"][0]["examples"]
        assert command in pages[day].words and command.endswith(f" --message {example['key']}")
        assert cli.main(shlex.split(command)[1:]) == 0
        assert capsys.readouterr().out.startswith(f"Message {example['message']}: a direct message to bob, key ann/")


def test_the_index_shows_the_latency_online_first_and_days_that_lack_it() -> None:
    earlier = replace(TOTALS, discarded=None, online_latency_p50_us=None, online_latency_p99_us=None)
    made = page({DAYS[0]: Day(earlier, "", 1, []), DAYS[1]: Day(TOTALS, "", 1, [])})
    assert 0 < made.index("<td>30.0 ms</td>") < made.index("<td>2.00 s</td>") and "<td>17</td>" in made
    assert made.count("<td>–</td>") == 3 and made.index("p99 online") < made.index("p99 with time offline")


@pytest.mark.usefixtures("without_charts")
def test_a_day_before_all_logs_and_reports_changes_nothing(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    def output() -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in (tmp_path / "out").rglob("[!.]*") if path.is_file()}

    upload(three_days(), tmp_path / "logs", days=1)
    assert audit(tmp_path, "2026-01-14..2026-01-15") == 4
    assert output() == {} and "written:" not in capsys.readouterr().out
    assert audit(tmp_path, DAYS[0]) == 0
    before, _ = output(), capsys.readouterr()
    assert audit(tmp_path, "2026-01-15") == 4
    said = capsys.readouterr().out
    assert f"the logs begin on {DAYS[0]}" in said and "Nothing was written" in said
    assert "Provisional" not in said and "report.html" not in said and output() == before


def test_a_day_no_longer_waits_for_logs_once_a_later_one_is_settled(without_charts: None) -> None:
    made = page(HISTORY | {"2027-01-16": Day(TOTALS, "", 1, [])})
    assert "lacks logs" in made and "waits for logs" not in made


def test_the_index_of_one_day_without_traffic() -> None:
    idle = replace(TOTALS, deliveries=0, latency_p50_us=None, latency_p99_us=None)
    idle = replace(idle, online_latency_p50_us=None, online_latency_p99_us=None)
    assert "Nothing was delivered." in page({DAYS[0]: Day(idle, "", 1, [])})


# ---- Prometheus and systemd ----


def test_the_metrics_describe_the_latest_day_and_the_last_violation() -> None:
    assert samples(exposition(HISTORY).decode()) == {
        ("day_end_timestamp_seconds",): 1_800_057_600, ("last_run_timestamp_seconds",): 9,
        ("last_violation_timestamp_seconds",): 7,
        ("verdict", "clean"): 0, ("verdict", "violated"): 0, ("verdict", "undecided"): 1,
        ("findings", "violation"): 0, ("findings", "undecided"): 4,
        ("messages",): 5, ("deliveries",): 1_234, ("pending_deliveries",): 2,
        ("latency_seconds", "50"): 0.0015, ("latency_seconds", "99"): 2, ("discarded_messages",): 17,
        ("online_latency_seconds", "50"): 0.001, ("online_latency_seconds", "99"): 0.03,
    }  # fmt: skip


def test_the_reference_and_the_rules_name_the_metrics_that_exist() -> None:
    names = {key[0] for key in samples(exposition(HISTORY).decode())}
    section = (ROOT / "docs/reference/audit.md").read_text().partition("## Metrics")[2].partition("\n## ")[0]
    assert set(re.findall(r"`([a-z_]+)[`{]", "".join(re.findall(r"(?m)^\| (`[^|]*) \|", section)))) == names
    assert set(re.findall(r"roamcast_audit_(\w+)", (DEPLOY / "audit-alerts.yml").read_text())) <= names


def test_promtool_accepts_the_metrics_and_each_rule_fires_in_its_test() -> None:
    assert run_tool("promtool", "check", "metrics", input=exposition(HISTORY).decode()) == (0, "")
    tests = Path(__file__).with_name("alerts_test.yml")
    code, output = run_tool("promtool", "test", "rules", tests)
    assert code == 0, output
    fired = re.findall(r'ALERTS\{alertname="(\w+)"', tests.read_text())
    assert set(fired) == set(re.findall(r"alert: (\w+)", (DEPLOY / "audit-alerts.yml").read_text()))


def test_systemd_accepts_the_service_and_its_timer(tmp_path: Path) -> None:
    unit = configparser.ConfigParser(interpolation=None)
    unit.read(DEPLOY / "roamcast-audit.service")
    program, *arguments = shlex.split(unit["Service"]["ExecStart"])
    assert cli.parser().parse_args(arguments).logs == "${LOGS}"
    executable, units = tmp_path / program.lstrip("/"), tmp_path / "etc/systemd/system"
    for folder in (executable.parent, units):
        folder.mkdir(parents=True)
    executable.touch(0o755)
    names = ("roamcast-audit.service", "roamcast-audit.timer")
    for name in names:
        (units / name).write_text((DEPLOY / name).read_text())
    options = (f"--root={tmp_path}", "--man=no", "--generators=no", "--recursive-errors=no")
    code, output = run_tool("systemd-analyze", "verify", *options, *names)
    assert code == 0 and "roamcast-audit" not in output, output
