"""Decode text and JSON files as editors, shells and spreadsheets save them.

Errors never quote the content, which may hold a secret.
"""

from __future__ import annotations

from typing import Any, Final

from roamcast.middleware.errors import Error

_MARK: Final = "\ufeff"


class TextError(Error, ValueError):
    """The content is empty or unreadable. The message completes a sentence that starts with the file's name."""


def decode_text(content: bytes) -> str:
    """Return the text of a file in UTF-8, UTF-16 or UTF-32, without its byte order mark and with LF line ends.

    Raises:
        TextError: The content is not text, or has only white space.
    """
    import json  # not at the top, to keep the agent's import cheap

    encoding = json.detect_encoding(content)
    try:
        return checked_text(content.decode(encoding))
    except UnicodeDecodeError as error:  # it holds the content, so it must not become the context of ours
        line = error.object[: error.start].decode(encoding, "replace").count("\n") + 1
    raise TextError(f"is not valid {encoding.removesuffix('-sig').upper()} text (line {line}): save it as UTF-8")


def checked_text(text: str) -> str:
    """Return a file's text with LF line ends and no byte order mark. Raises TextError if it is binary or empty."""
    if "\0" in text:
        raise TextError("is not a text file: it contains zero bytes; save it as UTF-8")
    text = text.lstrip(_MARK).replace("\r\n", "\n").replace("\r", "\n")
    if not text.strip():
        raise TextError("is empty")
    return text


def parse_json(content: bytes | str) -> Any:
    """Return the value of a JSON file or argument. Raises TextError, which gives the line and column of a fault."""
    import json

    text = decode_text(content) if isinstance(content, bytes) else content.lstrip(_MARK)
    try:
        return json.loads(text)
    except json.JSONDecodeError as error:
        fault = f"{error.msg.removesuffix(' at')} at line {error.lineno}, column {error.colno}"
    except RecursionError:
        fault = "Nesting is too deep"
    except ValueError:
        fault = "A number is too long"
    raise TextError(f"is not valid JSON: {fault[0].lower()}{fault[1:]}")
