"""Escape untrusted text for output, so that it cannot forge a line or move a terminal's cursor."""

from __future__ import annotations


def plain(data: bytes) -> str:
    """Decode `data`, escaping backslashes and unprintable characters (line ends, ESC, bidirectional controls).

    The escaping is reversible: an invalid byte is shown as \\xff, and no non-ASCII character is shown in that form.
    """
    text = data.decode(errors="surrogateescape")
    return "".join(char if char.isprintable() and char != "\\" else _escaped(char) for char in text)


def printable(text: str) -> str:
    """Escape the characters that do not print. Backslashes stay, so text that is already escaped does not change."""
    return text if text.isprintable() else "".join(char if char.isprintable() else _escaped(char) for char in text)


def _escaped(char: str) -> str:
    code = ord(char)
    if 0xDC80 <= code <= 0xDCFF:  # a byte that was not valid UTF-8
        return f"\\x{code - 0xDC00:02x}"
    return f"\\u{code:04x}" if 0x80 <= code <= 0xFF else char.encode("unicode_escape").decode()
