"""Tables show users' text unchanged and cannot control the terminal."""

from __future__ import annotations

from roamcast.mss_station.cli.output import format_table


def test_cells_that_look_like_numbers_stay_text() -> None:
    cells = ["007", "1e3", "1.50", "nan", "1_000", "True"]
    assert format_table(["name"], [[cell] for cell in cells]).splitlines() == ["name", *cells]


def test_control_characters_are_escaped() -> None:
    table = format_table(["name", "value"], [["a\nb", "\x1b[2J\u202e"], ["\x01", "\t"]])
    assert [line.split() for line in table.splitlines()[1:]] == [[r"a\nb", r"\x1b[2J\u202e"], [r"\x01", r"\t"]]


def test_rows_beyond_the_limit_are_counted() -> None:
    rows = [[number] for number in range(3)]
    assert format_table(["n"], rows, 2).splitlines() == ["n", "0", "1", "... and 1 more (see --json)"]
    assert format_table(["n"], rows, 3).splitlines() == ["n", "0", "1", "2"]


def test_a_table_without_rows_is_empty() -> None:
    assert format_table(["name"], []) == ""
