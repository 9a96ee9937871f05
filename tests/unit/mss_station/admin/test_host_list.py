"""Lists of hosts, as people type them and spreadsheets save them."""

from __future__ import annotations

from pathlib import Path

import pytest

from roamcast.mss_station import UsageError, read_host_list

KEY = "#q:rM>}U?@Lns47E1%kR.o@n%FcmmsL/@{H8]yf7"


@pytest.mark.parametrize(
    "content",
    [
        f'name,public_key,groups\nann,,\n007,{KEY},"crew, night"\n'.encode(),
        f"\ufeffFleet 2026;;\r\n;;\r\nName;Public Key;Groups\r\nann;;\r\n;;\r\n007;{KEY};crew,night\r\n".encode(),
        f"public-key\tNAME\tgroup\n\tann\n{KEY}\t007\tcrew;night\n".encode("utf-16"),
        f"sep=;\nowner;name;public_key;groups\nZoë; ann\xa0;;\n#2;007;{KEY};crew night".encode("cp1252"),
        f"name|public_key|groups\nann||\n# second batch\nname|public_key|groups\n007|{KEY}|crew night\n".encode(),
    ],
)
def test_a_table_is_read_however_it_was_saved(content: bytes) -> None:
    hosts = [(host.name, host.public_key, host.groups) for host in read_host_list(content)]
    assert hosts == [("ann", None, ()), ("007", KEY, ("crew", "night"))]


@pytest.mark.parametrize(
    "content", [b"\n\nann\n#eve\n bob \r\n", b"Phones\nname\nann\n\nbob", b'\n,\n"ann",\n,\nbob,\n']
)
def test_a_list_of_names_keeps_its_line_numbers(content: bytes, tmp_path: Path) -> None:
    (tmp_path / "list").write_bytes(content)
    assert [(host.name, host.line) for host in read_host_list(tmp_path / "list")] == [("ann", 3), ("bob", 5)]


@pytest.mark.parametrize(
    ("content", "text"),
    [
        (b"", "is empty"),
        (b"name,groups\n", "names no host"),
        (b"PK\x03\x04\x14", "is a workbook: save it as CSV"),
        (b"ann,crew\n", "none is headed `name`"),
        (b"Host\nann\n", "put the heading `name` above"),
        (b"ann\nbob\ncyd\nname\neve\n", "names above the heading in line 4"),
        (b"name,key\nann,x\n", "name it public_key"),
        (b"name,Name\nann,bob\n", "two columns for name"),
        (b"name,groups\nann,crew,night\n", "line 2: it has more cells"),
        (b"name,groups\nann,crew\n,crew\n", "line 3: the name is missing"),
        (b"name\n3.59881E+14\n", "line 2: the spreadsheet has rounded"),
    ],
)
def test_a_doubtful_file_is_refused_with_the_cause(content: bytes, text: str) -> None:
    with pytest.raises(UsageError, match=text):
        read_host_list(content)
