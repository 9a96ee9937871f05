"""A report is published completely or not at all, wherever its writer is stopped."""

from __future__ import annotations

import json
import os
import shutil
from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import cache
from pathlib import Path
from typing import Any

import pyarrow.parquet as pq  # type: ignore[import-untyped]
import pytest

from roamcast.analytics.checks.report import Report
from roamcast.analytics.model import tables
from roamcast.analytics.nightly import carried
from roamcast.analytics.nightly.nights import Night
from roamcast.analytics.report import publish as publishing
from roamcast.analytics.report.summary import RunInfo
from roamcast.analytics.storage.directory import DirectoryOutput
from roamcast.analytics.storage.interface import PublishError
from tests.unit.analytics.audit_world import story
from tests.unit.analytics.reports import DAY, about, night, skipped

pytestmark = pytest.mark.usefixtures("without_charts")

FILES = {"report.json", "report.html", "state.json", "state-events.parquet", "state-hosts.parquet", "tables"}


class Killed(BaseException):
    """The process ends here."""


def locked(out: Path) -> AbstractContextManager[None]:
    return DirectoryOutput(out).locked()


def publish(out: Path, made: Night, run: RunInfo) -> Path:
    publishing.publish(DirectoryOutput(out), made, run)
    return out / run.day


def put(out: Path, run: str = "r1", world: Any = None) -> Path:
    with locked(out):
        return publish(out, night(world or story()), about(run=run))


def verdict(out: Path) -> str:
    """Return the verdict of the published report, which must be complete."""
    assert {path.name for path in (out / DAY).iterdir()} == FILES
    assert {path.stem for path in (out / DAY / "tables").iterdir()} >= set(tables.TABLES)
    return str(json.loads((out / DAY / "report.json").read_text())["verdict"])


def hidden(out: Path) -> list[str]:
    return sorted(path.name for path in out.iterdir() if path.name not in (DAY, ".lock"))


def test_a_report_has_all_its_parts(tmp_path: Path) -> None:
    made = night(skipped(story()))
    with locked(tmp_path / "a" / "out"):
        target = publish(tmp_path / "a" / "out", made, about())
    assert target == tmp_path / "a" / "out" / DAY
    assert verdict(tmp_path / "a" / "out") == "violated" and not hidden(tmp_path / "a" / "out")
    found = {path.stem: pq.read_table(path) for path in (target / "tables").iterdir()}
    derived = {"findings", "hosts", "latencies", "gaps", "ranges", "pending", "unchecked", "topics"}
    assert set(found) == {*tables.TABLES, *derived}
    assert found["findings"].equals(made.report.findings)
    assert found["orders"].equals(made.report.table("orders"))
    assert found["hosts"].column("host").to_pylist()[0] == "ann"
    assert carried.load(DirectoryOutput(tmp_path / "a" / "out"), DAY).text() == made.state.text()
    assert "<h1>Violated</h1>" in (target / "report.html").read_text()


def test_two_runs_give_equal_reports(tmp_path: Path) -> None:
    texts, parquet = [], []
    for run in ("r1", "r2"):
        target = put(tmp_path, run, skipped(story()))
        plain = json.loads((target / "report.json").read_text())
        assert plain.pop("run")["run"] == run
        texts.append((json.dumps(plain), (target / "state.json").read_text()))
        parquet.append({path.name: pq.read_table(path) for path in sorted((target / "tables").iterdir())})
    assert texts[0] == texts[1]
    assert parquet[0].keys() == parquet[1].keys()
    assert all(table.equals(parquet[1][name]) for name, table in parquet[0].items())


def stopping(real: Callable[..., Any], fatal: int, how: BaseException) -> Callable[..., Any]:
    """Wrap a function so that the call with the number `fatal` fails. After a kill, all later calls fail too."""
    calls = 0

    def call(*args: Any, **more: Any) -> Any:
        nonlocal calls
        calls += 1
        if calls == fatal or (isinstance(how, Killed) and calls > fatal):
            raise how
        return real(*args, **more)

    return call


def stopped(out: Path, what: str, fatal: int, how: BaseException, made: Night) -> bool:
    """Publish, and be stopped in the call with this number, if there are so many."""
    module, name = what.split(".")
    owner = {"os": os, "publishing": publishing}[module]
    with pytest.MonkeyPatch.context() as patch:
        if isinstance(how, Killed):
            patch.setattr(shutil, "rmtree", lambda *args, **more: None)
        patch.setattr(owner, name, stopping(getattr(owner, name), fatal, how))
        try:
            with locked(out):
                publish(out, made, about(run="new"))
        except (PublishError, Killed) as error:
            assert isinstance(error, Killed) or "No space left" in str(error)
            return True
    return False


@pytest.mark.full("full-publishing.write_table-False", "killed-os.rename-True")
@pytest.mark.long
@pytest.mark.parametrize("old", [False, True])
@pytest.mark.parametrize("what", ["os.fsync", "os.rename", "publishing.write_table"])
@pytest.mark.parametrize("how", [OSError(28, "No space left on device"), Killed()], ids=["full", "killed"])
def test_an_interruption_anywhere_leaves_no_partial_report(
    tmp_path: Path, old: bool, what: str, how: BaseException, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first call fails, then the second, and so on. A killed run cannot clean up."""
    # The order of the steps matters here; table contents and real disk syncs do not.
    monkeypatch.setattr(Report, "batches", lambda report, name: iter(()))
    monkeypatch.setattr(publishing, "Figures", cache(publishing.Figures))
    monkeypatch.setattr(os, "fsync", lambda descriptor: None)
    before, after = night(skipped(story())), night(story())
    start = tmp_path / "start"
    with locked(start):
        if old:
            publish(start, before, about(run="old"))
    for fatal in range(1, 45):
        out = shutil.copytree(start, tmp_path / str(fatal), copy_function=os.link)
        ended = not stopped(out, what, fatal, how, after)
        if isinstance(how, OSError):
            assert not hidden(out)
        with locked(out):
            assert not hidden(out)
            if ended:
                assert verdict(out) == "clean"
                break
            if old:
                assert verdict(out) == "violated" or (what == "os.fsync" and verdict(out) == "clean")
            else:
                assert not (out / DAY).exists() or what == "os.fsync"
    assert 1 < fatal < 44


def test_one_audit_at_a_time(tmp_path: Path) -> None:
    with locked(tmp_path):
        with pytest.raises(PublishError, match="another audit is running"):
            with locked(tmp_path):
                pass
    with locked(tmp_path):
        pass


def test_the_leftovers_of_killed_runs_are_removed(tmp_path: Path) -> None:
    put(tmp_path)
    (tmp_path / f".{DAY}.dead.part" / "tables").mkdir(parents=True)
    (tmp_path / ".2027-01-14.dead.old").mkdir()
    (tmp_path / ".2027-01-14.dead.old" / "state.json").write_text("{}")
    with locked(tmp_path):
        assert not (tmp_path / f".{DAY}.dead.part").exists()
        assert (tmp_path / "2027-01-14" / "state.json").exists(), "a report that was moved aside is put back"
    assert verdict(tmp_path) == "clean"


def test_where_nothing_can_be_written(tmp_path: Path) -> None:
    (tmp_path / "out").write_text("a file")
    with pytest.raises(PublishError, match="reports cannot be written here"):
        put(tmp_path / "out")
    with pytest.raises(ValueError, match="not a valid directory name"):
        put(tmp_path / "other", run="../x")
    assert os.listdir(tmp_path / "other") == [".lock"]
