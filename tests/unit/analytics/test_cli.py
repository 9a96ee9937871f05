"""The command `roamcast-audit`: its exit codes and output, usage errors, and repeated runs."""

from __future__ import annotations

import errno
import json
import os
import random
import sys
from asyncio import CancelledError
from datetime import date
from pathlib import Path

import pytest

from roamcast.analytics import cli, command
from tests.unit.analytics.audit_world import A, story
from tests.unit.analytics.reports import DAY
from tests.unit.analytics.segment_files import write

pytestmark = pytest.mark.usefixtures("without_charts")

NEXT = "2027-01-16"


@pytest.fixture
def logs(tmp_path: Path) -> Path:
    """Logs of one whole day, which nobody has signed."""
    made = tmp_path / "logs"
    made.mkdir()
    write(story(), made)
    return made


@pytest.fixture(autouse=True)
def unsigned(monkeypatch: pytest.MonkeyPatch) -> None:
    """Signatures are for the tests of keys."""
    monkeypatch.setattr(command.keys, "load", lambda files, pinned: (None, []))


@pytest.fixture(autouse=True)
def later(monkeypatch: pytest.MonkeyPatch) -> None:
    """The days of the story are over."""
    monkeypatch.setattr(cli, "today", lambda: date(2027, 1, 20))


def audit(logs: Path, *options: str) -> int:
    return cli.main(["--logs", str(logs), "--out", str(logs.parent / "out"), "--engine", "local", *options])


def report(logs: Path, day: str = DAY) -> dict[str, object]:
    found: dict[str, object] = json.loads((logs.parent / "out" / day / "report.json").read_text())
    return found


def test_characters_that_the_terminal_lacks_are_escaped(logs: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with (logs.parent / "printed").open("w", encoding="latin-1") as terminal:
        monkeypatch.setattr(cli.sys, "stdout", terminal)
        assert audit(logs, "--date", DAY, "--out", str(logs.parent / "\u03bc")) == 0
    assert "/\\u03bc/" in (logs.parent / "printed").read_text("latin-1")


def test_a_clean_day(logs: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert audit(logs, "--date", DAY) == 0
    printed = capsys.readouterr().out
    assert printed.startswith("CLEAN") and f"{DAY}/report.html" in printed
    assert report(logs)["verdict"] == "clean"
    assert (logs.parent / "out" / DAY / "report.html").read_text().lower().startswith("<!doctype html>")


@pytest.mark.quick
def test_a_broken_guarantee(logs: Path, capsys: pytest.CaptureFixture[str]) -> None:
    world = story()
    world.change(2, "session", {"host": A, "e": 2}, base=[0, 5, 3])
    for path in write(world, logs):
        assert path.exists()
    assert audit(logs, "--date", DAY) == 1
    assert capsys.readouterr().out.startswith("VIOLATED")


@pytest.mark.parametrize("name", ["noise.rclog", "empty.rclog", "a b%20c.rclog"])
def test_a_bad_file_is_reported_and_the_day_is_undecided(
    logs: Path, name: str, capsys: pytest.CaptureFixture[str]
) -> None:
    (logs / name).write_bytes(b"" if name == "empty.rclog" else random.Random(0).randbytes(3000))
    assert audit(logs, "--date", DAY) == 4
    printed = capsys.readouterr().out
    assert printed.startswith("UNDECIDED") and name in printed


def test_a_foreign_file_is_listed_and_the_day_is_clean(logs: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (logs / "_SUCCESS").touch()
    assert audit(logs, "--date", DAY) == 0
    assert f"ignored:\n  {logs}/_SUCCESS is not a log segment" in capsys.readouterr().out


def test_the_report_leads_with_the_damaged_file_and_its_remedy(logs: Path, capsys: pytest.CaptureFixture[str]) -> None:
    data = bytearray((logs / "s1-1.rclog").read_bytes())
    data[len(data) // 2] ^= 1
    (logs / "s1-1.rclog").write_bytes(data)
    assert audit(logs, "--date", DAY) == 4
    headline, remedy = capsys.readouterr().out.splitlines()[:2]
    assert "s1-1.rclog (block at byte " in headline and "segment 1 of station s1, was changed or damaged" in headline
    assert "mss-station logs upload --repair" in remedy
    causes, consequences = (
        (logs.parent / "out" / DAY / "report.html").read_text().split('<details class="consequences">')
    )
    assert "<code>segment_damaged</code>" in causes and "<code>evidence</code>" in consequences
    assert "chain_broken" not in causes


@pytest.mark.parametrize(("argument", "day"), [("yesterday", "2027-01-19"), ("20270115", DAY)])
def test_other_spellings_of_the_date(logs: Path, argument: str, day: str) -> None:
    audit(logs, "--date", argument)
    assert report(logs, day)["day"] == day


def test_file_urls_are_local_paths(logs: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(logs.parent)
    out = logs.parent / "my reports"
    assert cli.main(["--logs", logs.as_uri(), "--out", out.as_uri(), "--engine", "local", "--date", DAY]) == 0
    assert sorted(logs.parent.iterdir()) == [logs, out] and (out / DAY / "report.json").exists()


@pytest.mark.parametrize("option", ["--logs", "--out"])
@pytest.mark.parametrize(("url", "said"), [("gs://bucket/x", "pip install gcsfs"), ("nowhere://x", "nowhere://")])
def test_a_url_that_nothing_serves_is_refused_before_any_work(
    logs: Path, option: str, url: str, said: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(logs.parent)
    monkeypatch.setitem(sys.modules, "gcsfs", None)
    assert audit(logs, "--date", DAY, option, url) == 2
    assert said in capsys.readouterr().err
    assert list(logs.parent.iterdir()) == [logs]


@pytest.mark.parametrize("option", ["--logs", "--out", "--staging"])
@pytest.mark.parametrize(
    ("url", "said"),
    [
        ("s3:/bucket/x", "begin it with s3://"),
        ("gs:bucket", "begin it with gs://"),
        ("file://host{}/x", "file:///PATH"),
    ],
)
def test_a_malformed_url_is_not_taken_for_a_local_folder(
    logs: Path, option: str, url: str, said: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(logs.parent)
    assert audit(logs, "--date", DAY, option, url.format(logs.parent)) == 2
    assert said in capsys.readouterr().err
    assert list(logs.parent.iterdir()) == [logs]


@pytest.mark.parametrize("step", ["check_apart", "_engine"])
@pytest.mark.parametrize("kind", [KeyError, CancelledError])
def test_an_unexpected_exception_is_no_verdict(
    logs: Path,
    step: str,
    kind: type[BaseException],
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def fail(*_: object, **__: object) -> None:
        raise kind("Xyzzy was rejected")

    monkeypatch.setattr(cli, step, fail)
    assert audit(logs, "--date", DAY, "--logs=memory://user:Xyzzy@logs") == 3
    said = capsys.readouterr().err
    assert f"unexpected {kind.__name__} in {__file__}" in said and "Xyzzy" not in said


@pytest.mark.parametrize("option", ["--out", "--staging"])
def test_nothing_is_written_into_the_logs(logs: Path, option: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        audit(logs, "--date", DAY, option, (logs / "inside").as_uri())
    assert ended.value.code == 2 and f"{option} must be outside --logs" in capsys.readouterr().err


def test_nothing_at_all_is_undecided(tmp_path: Path) -> None:
    (tmp_path / "logs").mkdir()
    assert audit(tmp_path / "logs", "--date", DAY) == 4


def test_the_same_night_again_is_the_same_but_for_how_it_was_run(logs: Path) -> None:
    texts = []
    for _ in range(2):
        assert audit(logs, "--date", DAY) == 0
        found = report(logs)
        assert set(found.pop("run")) >= {"run", "begun", "ended"}  # type: ignore[call-overload]
        texts.append(json.dumps(found))
    assert texts[0] == texts[1]


def test_a_day_is_audited_again_when_more_has_come(logs: Path, capsys: pytest.CaptureFixture[str]) -> None:
    late = sorted(logs.iterdir())[0]
    content = late.read_bytes()
    late.unlink()
    assert audit(logs, "--date", DAY) == 4
    late.write_bytes(content)
    assert audit(logs, "--date", NEXT) == 4  # there are no logs of that day
    assert f"{DAY} again: clean" in capsys.readouterr().out
    assert report(logs)["verdict"] == "clean" and report(logs, NEXT)["run"]["reopened"] == [DAY]  # type: ignore[index]
    assert audit(logs, "--date", NEXT) == 4
    assert f"{DAY} again" not in capsys.readouterr().out


def test_everything_in_one_run(logs: Path) -> None:
    assert audit(logs, "--date", "all") == 0
    assert report(logs, "all")["verdict"] == "clean"


def test_deliveries_are_written_if_asked_for(logs: Path) -> None:
    assert audit(logs, "--date", DAY, "--deliveries") == 0
    assert list((logs.parent / "out" / "deliveries").glob(f"day={DAY}/bucket=*/*.parquet"))


@pytest.mark.parametrize(
    ("options", "said"),
    [
        (["--date", "tomorrow"], "YYYY-MM-DD"),
        (["--date", "2027115"], "YYYY-MM-DD"),
        (["--staging", "s3://bucket/staging"], "must be a local directory"),
        (["--message", "651"], "such as 2:651"),
        (["--date", "2027-02-30"], "YYYY-MM-DD"),
        (["--date", "2027-01-20"], "is not over"),
        (["--engine", "flink"], "invalid choice"),
    ],
)
def test_wrong_use(logs: Path, options: list[str], said: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        audit(logs, *options)
    assert ended.value.code == 2 and said in capsys.readouterr().err
    assert not (logs.parent / "out").exists()


def test_what_cannot_be_run(logs: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert audit(logs / "nowhere", "--date", DAY) == 3
    assert "no such directory" in capsys.readouterr().err
    (logs.parent / "file").write_text("")
    out = str(logs.parent / "file" / "out")
    assert cli.main(["--logs", str(logs), "--out", out, "--engine", "local", "--date", DAY]) == 3
    assert "cannot be written" in capsys.readouterr().err


def test_a_damaged_state_is_reported(logs: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert audit(logs, "--date", DAY) == 0
    (logs.parent / "out" / DAY / "state.json").write_text("{")
    assert audit(logs, "--date", NEXT) == 3
    assert "audit that day again" in capsys.readouterr().err
    assert not (logs.parent / "out" / NEXT).exists()


def test_logs_of_two_groups(logs: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    other = tmp_path / "logs" / "other"
    other.mkdir()
    write(story(), other, group="h")
    assert audit(logs, "--date", DAY) == 3
    assert "'g' and 'h'" in capsys.readouterr().err
    assert audit(logs, "--date", DAY, "--group", "h") == 0
    assert report(logs)["run"]["group"] == "h"  # type: ignore[index]


@pytest.mark.parametrize("number", [errno.EACCES, errno.EIO])
@pytest.mark.parametrize(("owner", "call", "name"), [(Path, "open", "s2-1.rclog"), (os, "scandir", "logs")])
def test_what_cannot_be_read_is_not_called_damaged_or_missing(
    logs: Path,
    owner: object,
    call: str,
    name: str,
    number: int,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    real = getattr(owner, call)

    def failing(path: Path, *arguments: object, **options: object) -> object:
        if Path(str(path)).name == name:
            raise OSError(number, os.strerror(number), str(path))
        return real(path, *arguments, **options)

    monkeypatch.setattr(owner, call, failing)
    assert audit(logs, "--date", DAY) == 3
    assert f"{name}: cannot be read ({os.strerror(number)})" in capsys.readouterr().err
    assert not (logs.parent / "out" / DAY).exists()
