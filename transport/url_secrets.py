"""Keep the passwords and tokens of URLs out of messages."""

from __future__ import annotations

import re
from typing import Final
from urllib.parse import quote, unquote

HIDDEN: Final = "***"
# An unescaped password may contain any character, so it extends to the last "@".
_USER: Final = re.compile(r"://(?:[^/:\s]*:(?P<password>.*)|[^/\s]*)@", re.DOTALL)
_TOKEN: Final = re.compile(r"(?i)([?&;][\w.-]*(?:pass|pwd|secret|token|sig|key|credential)[\w.-]*=)([^&;\s]+)")


def secrets_of(url: str) -> list[str]:
    """Return the strings that would reveal a secret of `url`, longest first.

    A URL parser splits an unescaped password at its delimiters and may quote any part, so the parts count too.
    """
    found = {value for _, value in _TOKEN.findall(url)}
    if (user := _USER.search(url)) and user["password"]:
        found |= {user["password"], *re.split(r"[/?#@:;\[\]\s]", user["password"])}
    forms = {form for secret in found for form in (secret, unquote(secret), quote(secret), repr(secret)[1:-1])}
    return sorted(forms - {""}, key=len, reverse=True)


def redact_urls(text: str, *urls: str) -> str:
    """Return `text` without the users, passwords and tokens of URLs in it, and without any secret of `urls`."""
    for url in urls:
        if user := _USER.search(url):
            text = text.replace(user[0], "://")
        for secret in secrets_of(url):
            text = re.sub(rf"(?i)(?<![a-z0-9]){re.escape(secret)}(?![a-z0-9])", HIDDEN, text)
    return _TOKEN.sub(rf"\1{HIDDEN}", _USER.sub("://", text))
