"""Progress output on a terminal and in a log file."""

import io

import pytest

from roamcast.analytics import progress
from roamcast.analytics.engines.steps import all_steps
from tests.unit.analytics.audit_world import story
from tests.unit.analytics.auditing import audit


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def test_a_terminal_gets_one_line_that_is_erased_at_the_end() -> None:
    terminal = Terminal()
    show = progress.Progress(terminal)
    show("reading {1} of 2 files")
    show("checking")
    show.close()
    output = terminal.getvalue()
    assert "reading {1} of 2 files" in output and "checking" in output
    assert "\n" not in output
    assert output.rstrip("\r").rpartition("\r")[2].isspace()


def test_the_lines_name_stages_and_no_steps() -> None:
    lines: list[str] = []
    audit(story().segments(), progress=lines.append)
    assert {"working out who received what", "looking for lost and doubled messages"} <= set(lines)
    assert not {line.split(maxsplit=1)[1] for line in lines} & {step.name for step in all_steps()}
    assert "_" not in "".join(lines) and "journals" not in "".join(lines)


def test_a_file_gets_a_line_only_after_the_interval(monkeypatch: pytest.MonkeyPatch) -> None:
    file = io.StringIO()
    show = progress.Progress(file)
    monkeypatch.setattr(progress, "LOG_INTERVAL_S", 3_600)
    show("reading")
    monkeypatch.setattr(progress, "LOG_INTERVAL_S", 0)
    show("checking")
    show.close()
    assert file.getvalue() == "roamcast-audit: checking\n"
