"""The token file changes under a running API, in the ways in which editors and orchestrators change files."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from roamcast.mss_station.backend.api import authentication

KEPT, DELETED, ADDED = (letter * 16 for letter in "kda")


def write(file: Path, text: str, mode: int = 0o600) -> Path:
    file.parent.mkdir(exist_ok=True)
    file.write_text(text)
    file.chmod(mode)
    return file


def valid(keyring: authentication.Keyring) -> set[str]:
    return {secret for secret in (KEPT, DELETED, ADDED) if keyring.find(secret)}


@pytest.fixture
def file(tmp_path, monkeypatch) -> Path:
    monkeypatch.setattr(authentication, "REREAD_S", 0)
    return write(tmp_path / "first" / "tokens", f"{KEPT}\n{DELETED}\n")


def test_an_editor_moves_the_file_away_and_writes_another(file):
    keyring = authentication.Keyring(file)
    file.rename(file.with_name("tokens~"))
    assert valid(keyring) == {KEPT, DELETED}
    write(file, f"{KEPT}\n{ADDED}\n")
    assert valid(keyring) == {KEPT, ADDED}


def test_kubernetes_swaps_the_link_to_the_folder(file, tmp_path):
    (tmp_path / "..data").symlink_to("first")
    (tmp_path / "tokens").symlink_to("..data/tokens")
    keyring = authentication.Keyring(tmp_path / "tokens")
    write(tmp_path / "second" / "tokens", f"{KEPT}\n{ADDED}\n")
    (tmp_path / "..data_tmp").symlink_to("second")
    (tmp_path / "..data_tmp").replace(tmp_path / "..data")
    assert valid(keyring) == {KEPT, ADDED}


@pytest.mark.parametrize(("rest", "mode"), [("", 0o644), ("typo", 0o600), (f"typo\n# {DELETED}", 0o600)])
def test_a_deleted_token_ends_even_if_the_new_file_is_invalid(file, caplog, rest, mode):
    keyring = authentication.Keyring(file)
    write(file.with_name("draft"), f"{KEPT}\n{ADDED}\n{rest}", mode).replace(file)
    assert valid(keyring) == {KEPT}
    assert caplog.text.count("tokens_unread") == 1


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_a_path_that_keeps_the_replaced_file_is_reported(file, caplog):
    with file.open() as held:  # like a bind mount, its path stays with the inode
        keyring = authentication.Keyring(Path(f"/proc/self/fd/{held.fileno()}"))
        write(file.with_name("draft"), KEPT).replace(file)
        assert KEPT in valid(keyring)
    assert caplog.text.count("mount the file's folder") == 1
