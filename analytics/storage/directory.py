"""An `Output` in a local directory.

A folder is written under a hidden name in the root, where no query over a table finds it, synced, and then renamed. Its
previous content is moved aside just before, and back if the rename fails or the run is killed in between.

If a table is a file system of its own, its unfinished files lie inside it instead.
"""

from __future__ import annotations

import errno
import os
import shutil
import threading
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import BinaryIO, NamedTuple

from roamcast.analytics.storage.interface import PART, Create, PublishError
from roamcast.transport.durable_files import try_lock

LOCK = ".lock"
OLD = ".old"
NEW = ".new"
FOLDER_MODE = 0o770
"""Reports, tables and states show who wrote to whom, so their folders are closed to others whatever the umask."""


class _Remote(NamedTuple):
    """A `Remote` for a folder with a unique name. Only the driver creates it, so whoever sees it shares the disk."""

    path: Path

    def can_create(self, name: str) -> bool:
        try:
            (self.path / name).touch()
        except OSError:
            return False
        return True

    def create(self, name: str) -> AbstractContextManager[BinaryIO]:
        return _synced(self.path / name)


class SharedDirectory:
    """A `SharedFolder`. Other machines write beside it, so that the files of failed attempts are never published."""

    def __init__(self, path: Path) -> None:
        self.is_reachable = True
        self.incoming = path.with_name(f"{path.stem}-tasks{PART}").absolute()
        self._path = path
        self._lock = threading.Lock()

    def __call__(self, name: str, /) -> AbstractContextManager[BinaryIO]:
        """See `Create`."""
        return _created(self._path, name)

    def remote(self) -> _Remote:
        """See `SharedFolder`."""
        with self._lock:
            if not self.incoming.exists():  # created inside, it inherits the table's group and default ACL
                (inside := self._path / self.incoming.name).mkdir(FOLDER_MODE)
                os.rename(inside, self.incoming)
        return _Remote(self.incoming)

    def adopt(self, paths: Mapping[str, str]) -> None:
        """See `SharedFolder`."""
        for name, path in paths.items():
            (self._path / path).parent.mkdir(parents=True, exist_ok=True)
            os.rename(self.incoming / name, self._path / path)

    def remove(self) -> None:
        """Remove whatever has not been published."""
        for path in (self._path, self.incoming):
            shutil.rmtree(path, ignore_errors=True)


class DirectoryOutput:
    """An `Output` on a file system with atomic renames and locks."""

    def __init__(self, root: Path) -> None:
        self.root = root

    def shown(self, path: str) -> str:
        """See `Output`."""
        return str(self.root / path)

    @contextmanager
    def locked(self) -> Iterator[None]:
        """See `Output`."""
        try:
            self.root.mkdir(parents=True, exist_ok=True)
            file = (self.root / LOCK).open("ab")
        except OSError as error:
            raise PublishError(f"{self.root}: reports cannot be written here ({error.strerror})") from None
        with file:
            if not try_lock(file.fileno()):
                raise PublishError(f"{self.root}: another audit is running in this directory")
            try:
                self._recover()
            except OSError as error:
                raise PublishError(f"{self.root}: cannot remove the leftovers of an earlier run ({error})") from None
            yield

    def folders_with(self, name: str) -> list[str]:
        """See `Output`."""
        return sorted(path.name for path in self.root.glob("[!.]*") if _has(path, name))

    def names_in(self, folder: str) -> list[str]:
        """See `Output`."""
        try:
            return sorted(name for name in os.listdir(self.root / folder) if not name.startswith("."))
        except FileNotFoundError, NotADirectoryError:
            return []

    def files_in(self, folder: str) -> list[str]:
        """See `Output`."""
        return [name for name in self.names_in(folder) if (self.root / folder / name).is_file()]

    def open(self, path: str) -> BinaryIO:
        """See `Output`."""
        return (self.root / path).open("rb")

    @contextmanager
    def replacing(self, folder: str, run: str) -> Iterator[Create]:
        """See `Output`."""
        target = self.root / folder
        part = target.with_name(f".{target.name}.{run}{PART}")
        try:
            part.mkdir(FOLDER_MODE, parents=True)
            part = self._moved_up(part)
            yield SharedDirectory(part)
            for path, _, _ in os.walk(part, topdown=False):
                _sync_folder(Path(path))
            _swap(part, target, part.with_suffix(OLD))
        except OSError as error:
            raise PublishError(f"{target}: could not be written ({error}); nothing was changed") from None
        finally:
            SharedDirectory(part).remove()

    def put(self, name: str, content: bytes) -> None:
        """See `Output`."""
        try:
            with _created(self.root, f".{name}{NEW}") as file:
                file.write(content)
            os.replace(self.root / f".{name}{NEW}", self.root / name)
            _sync_folder(self.root)
        except OSError as error:
            raise PublishError(f"{self.root / name}: could not be written ({error})") from None

    def _moved_up(self, part: Path) -> Path:
        """Move an empty folder towards the root, as far as its file system reaches. Its name records the way back."""
        while part.parent != self.root:
            higher = part.parent.with_name(f".{part.parent.name}{part.name}")
            try:
                os.rename(part, higher)
            except OSError as error:
                if error.errno != errno.EXDEV:
                    raise
                break
            part = higher
        return part

    def _recover(self) -> None:
        for old in self._hidden(OLD):
            target = old.parent.joinpath(*old.name.split(".")[1:-2])
            if target.exists():
                shutil.rmtree(old)
            else:
                target.parent.mkdir(parents=True, exist_ok=True)
                os.rename(old, target)
        for part in self._hidden(PART):
            shutil.rmtree(part)

    def _hidden(self, suffix: str) -> list[Path]:
        return sorted(path for depth in range(3) for path in self.root.glob(f"{'[!.]*/' * depth}.*.*{suffix}"))


def _has(folder: Path, name: str) -> bool:
    """Return whether a folder has a file. Raises OSError if that cannot be told, which `glob` takes for a no."""
    try:
        (folder / name).stat()
    except OSError as error:
        if error.errno in (errno.ENOENT, errno.ENOTDIR) or not folder.name[0].isdigit():  # such as lost+found
            return False
        raise
    return True


def _created(folder: Path, name: str) -> AbstractContextManager[BinaryIO]:
    path = folder / name
    path.parent.mkdir(parents=True, exist_ok=True)
    return _synced(path)


@contextmanager
def _synced(path: Path) -> Iterator[BinaryIO]:
    with path.open("wb") as file:
        yield file
        file.flush()
        os.fsync(file.fileno())


def _swap(part: Path, target: Path, old: Path) -> None:
    existed = target.exists()
    if existed:
        os.rename(target, old)
    try:
        os.rename(part, target)
    except BaseException:
        if existed:
            os.rename(old, target)
        raise
    with suppress(OSError):  # the folder is complete; at worst a power failure brings the previous one back
        _sync_folder(target.parent)
    shutil.rmtree(old, ignore_errors=True)


def _sync_folder(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.ENOTSUP):  # some file systems cannot sync folders
            raise
    finally:
        os.close(descriptor)
