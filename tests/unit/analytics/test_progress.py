"""Progress output on a terminal and in a log file."""

import io

import pytest

from roamcast.analytics import progress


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


def test_a_file_gets_a_line_only_after_the_interval(monkeypatch: pytest.MonkeyPatch) -> None:
    file = io.StringIO()
    show = progress.Progress(file)
    monkeypatch.setattr(progress, "LOG_INTERVAL_S", 3_600)
    show("reading")
    monkeypatch.setattr(progress, "LOG_INTERVAL_S", 0)
    show("checking")
    show.close()
    assert file.getvalue() == "roamcast-audit: checking\n"
