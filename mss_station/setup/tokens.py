"""The token file of the HTTP API, which `mss-station api` and `mss-station up` read.

Each line is `TOKEN [admin|enrol|hold|read] [groups=GROUP,...] [prefix=TEXT] [may=revoke,erase] [label=LABEL]`.
Errors name the line and never quote it.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from enum import StrEnum
from pathlib import Path
from typing import Final

from roamcast.mss_station.config.topic_schema import GROUP_PREFIX
from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity.toml_files import FILE_BYTES_MAX, NAME, NAME_WANTED, read_file
from roamcast.transport.text_files import TextError, decode_text
from roamcast.transport.values import read_token

SECRET: Final = re.compile(r"(?=.{16,512}$)[A-Za-z0-9._~+/-]+=*")
"""A bearer token as RFC 6750 defines it, of a length that cannot be guessed."""
LINE_FORM: Final = "TOKEN [admin|enrol|hold|read] [groups=GROUP,...] [prefix=TEXT] [may=revoke,erase] [label=LABEL]"


class Scope(StrEnum):
    """The extent of a token's rights."""

    ADMIN = "admin"
    ENROL = "enrol"
    HOLD = "hold"
    READ = "read"


class Right(StrEnum):
    """A permanent change that an `enrol` token may make to its hosts only if its line says so."""

    REVOKE = "revoke"
    ERASE = "erase"


@dataclass(frozen=True, slots=True)
class ApiToken:
    """One line of a token file."""

    secret: str = field(repr=False)
    scope: Scope
    groups: frozenset[str]
    """The groups whose hosts an `enrol` token may enrol and rekey, or a `read` token may see (all, if empty)."""
    label: str
    """The token's name in the log."""
    prefix: str = ""
    """The start of every host name that an `enrol` or `read` token may use."""
    may: frozenset[Right] = frozenset()
    """The further rights of an `enrol` token."""
    line: int = field(default=0, compare=False)
    """The number of its line in the file."""


def read_tokens(path: Path) -> list[ApiToken]:
    """Return the tokens of a file, which may be none. Raises KeyFileError."""
    content = read_file(path, private=True)
    if len(content) > FILE_BYTES_MAX:
        raise KeyFileError(f"{path} is larger than {FILE_BYTES_MAX} bytes")
    try:
        lines = decode_text(content).splitlines()
    except TextError as error:
        raise KeyFileError(f"{path} {error}") from None
    tokens: dict[str, ApiToken] = {}
    for number, line in enumerate(lines, start=1):
        if words := line.partition("#")[0].split():
            try:
                token = replace(_token(words, f"line-{number}"), line=number)
            except ValueError as error:
                raise KeyFileError(f"{path}, line {number}: {error}") from None
            if tokens.setdefault(token.secret, token) is not token:
                raise KeyFileError(f"{path}, line {number}: an earlier line has the same token")
    if any(token.label in tokens for token in tokens.values()):
        raise KeyFileError(f"{path}: a label is also a token, and labels are logged; choose another label")
    return list(tokens.values())


def deleted_from(path: Path, tokens: Iterable[ApiToken]) -> list[ApiToken]:
    """Return those of `tokens` that an invalid file no longer has outside its comments; none if it is unreadable."""
    try:
        lines = [line.partition("#")[0] for line in decode_text(read_file(path)).splitlines()]
    except KeyFileError, TextError:
        return []
    return [token for token in tokens if not any(token.secret in line for line in lines)]


def _token(words: list[str], label: str) -> ApiToken:
    """Parse the words of a line. Raises ValueError."""
    secret = read_token(words[0])
    if not SECRET.fullmatch(secret):
        raise ValueError("a token must be 16 to 512 letters, digits or ._~+/-; create one with: openssl rand -hex 32")
    rest = re.sub(r" ?([=,]) ?", r"\1", " ".join(words[1:])).split()
    scope = Scope.ADMIN
    if rest and "=" not in rest[0]:
        if (name := rest.pop(0).lower().replace("enroll", "enrol")) not in tuple(Scope):
            raise ValueError(f"the scope must be read, hold, admin or enrol; a line is {LINE_FORM}")
        scope = Scope(name)
    options = {key.lower(): value for key, _, value in (word.partition("=") for word in rest)}
    if len(options) < len(rest) or options.keys() - {"groups", "prefix", "may", "label"}:
        raise ValueError(f"a line must be {LINE_FORM}")
    if scope is Scope.HOLD and options.keys() - {"label"}:
        raise ValueError(
            "a hold token takes no option but label=; settings/quota-exempt lists the hosts it cannot hold"
        )
    groups = frozenset(name.removeprefix(GROUP_PREFIX) for name in options.get("groups", "").split(",") if name)
    label = options.get("label", label)
    if not all(NAME.fullmatch(name) for name in (label, *groups)):
        raise ValueError(f"the label and each group must be {NAME_WANTED}")
    if "prefix" in options and not NAME.fullmatch(options["prefix"]):
        raise ValueError("prefix= must be the start of a host's name, as in prefix=phone-")
    if scope is Scope.ADMIN and options.keys() & {"groups", "prefix"}:
        raise ValueError("groups= or prefix= does not limit an admin token; write the scope enrol after the token")
    if scope is Scope.READ and "may" in options:
        raise ValueError("a read token changes nothing, so it takes no may=; give changes to an enrol token")
    if scope is Scope.READ and "groups" in options and not groups:
        raise ValueError("groups= must name a host group; without that option, a read token sees every host")
    if scope is Scope.ENROL and not groups:
        raise ValueError("an enrol token must list the groups of its hosts, as in: TOKEN enrol groups=phones")
    return ApiToken(secret, scope, groups, label, options.get("prefix", ""), _rights(scope, options))


def _rights(scope: Scope, options: dict[str, str]) -> frozenset[Right]:
    """Parse the option `may`. Raises ValueError."""
    if "may" not in options:
        return frozenset()
    if scope is Scope.ADMIN:
        raise ValueError("may= does not limit an admin token; write the scope enrol after the token")
    names = set(options["may"].lower().split(","))
    if not names <= set(Right):
        raise ValueError("may= must list revoke, erase or both, as in may=revoke,erase")
    if "prefix" not in options:  # a station's copy of the host groups can be out of date
        raise ValueError("may= allows permanent changes, so the token also needs a prefix, as in prefix=phone-")
    return frozenset(map(Right, names))
