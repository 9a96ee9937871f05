"""Lists of hosts, as people type them and spreadsheets save them."""

from __future__ import annotations

from pathlib import Path

import pytest

from roamcast.mss_station import UsageError, read_host_list

KEY = "#q:rM>}U?@Lns47E1%kR.o@n%FcmmsL/@{H8]yf7"
VALID_KEY = "r" + KEY[1:]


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


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32", "cp1252"])
@pytest.mark.parametrize(
    ("text", "key"),
    [("ann\xa0\r\n", None), ("\xa0ann\r\n", None), (f"name,public_key,price\r\nann,{KEY},5 €\r\n", KEY)],
)
def test_a_short_list_that_is_unlike_prose_is_read(text: str, key: str | None, encoding: str) -> None:
    assert [(host.name, host.public_key) for host in read_host_list(text.encode(encoding))] == [("ann", key)]


def test_utf_8_is_not_taken_for_a_code_page() -> None:
    assert [host.name for host in read_host_list("name,owner\r\nann\u200b,김\r\n".encode())] == ["ann"]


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
        (b"ann\x81\n", "unknown encoding: save it as UTF-8"),
        ("ann\n".encode("utf-16-le"), "zero bytes; save it as UTF-8"),
        (b"ann,crew\n", "none is headed `name`"),
        (b"Host\nann\n", "put the heading `name` above"),
        (b"ann\nbob\ncyd\nname\neve\n", "names above the heading in line 4"),
        (b"name,key\nann,x\n", "name it public_key"),
        (b"Device\nann\n", "put the heading `name` above"),
        (b"device_id\nann\n", "put the heading `name` above"),
        (b"Serial Number\n007\n", "put the heading `name` above"),
        (b"name,public\nann,x\n", "name it public_key"),
        (f"name,Schlüssel\nann,\nbob,{VALID_KEY}\n".encode(), r"key in column 2, 'Schlüssel' \(line 3\)"),
        (f"name,public_key,\nann,,{VALID_KEY}\n".encode(), "key in column 3"),
        (b"name,Name\nann,bob\n", "two columns for name"),
        (b"name,groups\nann,crew,night\n", "line 2: it has more cells"),
        (b"name,groups\nann,crew\n,crew\n", "line 3: the name is missing"),
        (b"name\n3.59881E+14\n", "line 2: the spreadsheet has rounded"),
    ],
)
def test_a_doubtful_file_is_refused_with_the_cause(content: bytes, text: str) -> None:
    with pytest.raises(UsageError, match=text):
        read_host_list(content)


@pytest.mark.parametrize(
    "cell",
    [
        "2fd4e1c67a2d28fced849ee1bb76e7391b93eb12",
        "https://example.org/Devices/000000000001",
        "Ann.Example@field-service.eu.example.org",
    ],
)
def test_other_cells_of_a_key_s_length_are_ignored(cell: str) -> None:
    assert len(cell) == len(KEY)
    assert [host.public_key for host in read_host_list(f"name,note\nann,{cell}\n".encode())] == [None]


def test_hosts_may_be_named_like_a_heading() -> None:
    assert [host.name for host in read_host_list(b"name\ndevice\n")] == ["device"]
    assert [host.name for host in read_host_list(b"device-1\nphone\n")] == ["device-1", "phone"]
