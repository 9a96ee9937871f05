"""The API's token file, in the forms in which people save it."""

from __future__ import annotations

import pytest

from roamcast.mss_station.setup.tokens import read_tokens
from roamcast.transport.errors import KeyFileError

A, B = "a" * 16, "b0/+" * 10 + "=="


@pytest.fixture
def read(tmp_path):
    def read(content: str, encoding: str = "utf-8", mode: int = 0o600):
        file = tmp_path / "tokens"
        file.write_bytes(content.encode(encoding))
        file.chmod(mode)
        return [(token.secret, token.scope, token.groups, token.label) for token in read_tokens(file)]

    return read


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("end", ["\n", "\r\n"])
def test_saved_forms(read, encoding, end):
    lines = ["# who", f'  "{A}"  ', "", f"{B}\tEnroll  groups = @x, y label=login # the web tier"]
    assert read(end.join(lines), encoding) == [(A, "admin", set(), "line-2"), (B, "enrol", {"x", "y"}, "login")]


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        ("short", "16 to 512"),
        (f"admin {A}", "16 to 512"),
        (f"{A} {B}", "a line must be"),
        (f"{A} root", "admin or enrol"),
        (f"{A} hold groups=x", "no option but label"),
        (f"{A} read prefix=app- may=revoke", "takes no may="),
        (f"{A} read groups=", "must name a host group"),
        (f"{A} enrol", "must list the groups"),
        (f"{A} enrol groups=", "must list the groups"),
        (f"{A} enrol riders", "a line must be"),
        (f"{A} enrol groups=* ", "each group must be"),
        (f"{A} enrol groups=x groups=y", "a line must be"),
        (f"{A} groups=x", "does not limit an admin"),
        (f"{A} prefix=app-", "does not limit an admin"),
        (f"{A} enrol groups=x prefix=", "the start of a host's name"),
        (f"{A} enrol groups=x prefix=app-*", "the start of a host's name"),
        (f"{A} may=revoke", "does not limit an admin"),
        (f"{A} enrol groups=x may=revoke", "needs a prefix"),
        (f"{A} enrol groups=x prefix=app- may=", "revoke, erase or both"),
        (f"{A} enrol groups=x prefix=app- may=revoke,{B}", "revoke, erase or both"),
        (f"{A} label=x enrol", "a line must be"),
        (f"{A} scope=enrol", "a line must be"),
        (f"{A} enrol groups=x\n{A}", "line 2: an earlier line"),
        (f"{A} label={A}", "labels are logged"),
    ],
)
def test_a_doubtful_line_grants_nothing_and_is_not_quoted(read, content, cause):
    with pytest.raises(KeyFileError, match=cause) as raised:
        read(content)
    assert A not in str(raised.value)
    assert B not in str(raised.value)


def test_a_file_that_others_can_read_needs_permission(read, monkeypatch):
    with pytest.raises(KeyFileError, match="ROAMCAST_SECRET_ACCESS=group"):
        read(A, mode=0o640)
    monkeypatch.setenv("ROAMCAST_SECRET_ACCESS", "group")
    assert read(A, mode=0o640) == [(A, "admin", set(), "line-1")]
