"""Text, TOML and JSON files as editors and shells save them."""

from __future__ import annotations

import pytest

from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity.toml_files import parse_table
from roamcast.transport.text_files import TextError, decode_text, parse_json


@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize(
    ("mark", "encoding"),
    [*((mark, name) for mark in ("", "\ufeff") for name in ("utf-8", "utf-16-le", "utf-16-be")), ("", "utf-32")],
)
def test_encodings_and_line_ends_do_not_change_the_content(mark: str, encoding: str, line_end: str) -> None:
    def saved(text: str) -> bytes:
        return (mark + text.replace("\n", line_end)).encode(encoding)

    assert parse_table(saved('format = 1\nname = "Zoë"\n'), "file").values == {"format": 1, "name": "Zoë"}
    assert parse_json(saved('{\n"name": "Zoë"}\n')) == {"name": "Zoë"}


@pytest.mark.parametrize("content", [b"", b" \r\n", b"\xef\xbb\xbf", b"\xff\xfe\n\0", b"# nothing\n"])
def test_an_empty_file_is_called_empty(content: bytes) -> None:
    with pytest.raises(KeyFileError, match=r"^ada\.toml is empty$"):
        parse_table(content, "ada.toml")


@pytest.mark.parametrize("content", [b'format = "1"', b'name = "ada"'])
def test_a_missing_format_is_not_blamed_on_another_release(content: bytes) -> None:
    with pytest.raises(KeyFileError, match="format must be 1; write the line"):
        parse_table(content, "ada.toml")


@pytest.mark.parametrize(
    ("content", "encoding"),
    [
        (b"secret\nZo\xeb\n", "UTF-8"),
        (b"\xef\xbb\xbfsecret\n\xeb\n", "UTF-8"),
        ("secret\nZoë".encode("utf-16")[:-1], "UTF-16"),
    ],
)
def test_the_error_for_invalid_bytes_omits_the_content(content: bytes, encoding: str) -> None:
    with pytest.raises(TextError, match=rf"^is not valid {encoding} text \(line 2\): save it as UTF-8$") as caught:
        decode_text(content)
    assert caught.value.__context__ is None


def test_a_binary_file_is_not_text() -> None:
    with pytest.raises(TextError, match="not a text file"):
        decode_text(b"PK\x03\x04\x14\0\0\0")


@pytest.mark.parametrize(
    ("text", "fault"),
    [('{\n "a": 1\n "b": 2}', "line 3, column 2"), ("[" * 200_000, "too deep"), ("1" * 5_000, "too long")],
    ids=["comma", "nesting", "digits"],
)
def test_invalid_json_is_described(text: str, fault: str) -> None:
    with pytest.raises(TextError, match=fault):
        parse_json(text)
