"""Untrusted text is shown as one line of printable characters."""

from __future__ import annotations

import pytest

from roamcast.transport.plain_text import plain


def test_printable_characters_stay_and_the_rest_is_escaped() -> None:
    assert plain("Grüße, 東京 'a' / b".encode()) == "Grüße, 東京 'a' / b"
    assert plain("a\nb\t\x1b[2J\u202e\x85\U000e0001".encode()) == r"a\nb\t\x1b[2J\u202e\u0085\U000e0001"
    assert plain(b"C:\\new \x85\xff") == r"C:\\new \x85\xff"


@pytest.mark.full
def test_every_character_and_invalid_byte_has_a_unique_printable_form() -> None:
    characters = [chr(code) for code in range(0x110000) if not 0xD800 <= code <= 0xDFFF and chr(code) != " "]
    invalid_bytes = [bytes([code]) for code in range(128, 256)]
    shown = plain(b" ".join([" ".join(characters).encode(), *invalid_bytes]))
    assert shown.isprintable()
    assert len(set(shown.split(" "))) == len(characters) + len(invalid_bytes)
