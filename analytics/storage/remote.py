"""Reading from fsspec file systems, each of which reports network failures with exceptions of its own."""

from __future__ import annotations

import errno
import io
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, BinaryIO, cast

from roamcast.transport.url_secrets import redact_urls


@contextmanager
def store_errors(url: str, failure: type[Exception]) -> Iterator[None]:
    """Raise `failure` if a request for `url` fails, unless the store lacks the file or denies access."""
    try:
        yield
    except FileNotFoundError:
        raise FileNotFoundError(errno.ENOENT, "No such file or directory", redact_urls(url)) from None
    except Exception as error:
        cause = redact_urls(str(error), url) or type(error).__name__
        if isinstance(error, PermissionError):
            raise PermissionError(errno.EACCES, f"the store refuses access: {cause}", redact_urls(url)) from None
        raise failure(f"{redact_urls(url)}: cannot be read ({cause}); check the connection and try again") from None


def is_file(system: Any, path: str) -> bool:
    """Return whether a file exists. Unlike fsspec's `isfile`, this does not take a failed request for a no."""
    try:
        return bool(system.info(path)["type"] == "file")
    except FileNotFoundError:
        return False


def children(system: Any, folder: str) -> list[str]:
    """Return the names that a folder has now, sorted. A missing folder has none."""
    system.invalidate_cache()
    try:
        return sorted(path.rstrip("/").rpartition("/")[2] for path in system.ls(folder, detail=False))
    except FileNotFoundError:
        return []


def read_start(system: Any, path: str, bytes_max: int) -> bytes:
    """Return the first bytes of a file. On an object store this takes one request, which no writer can disturb."""
    try:
        return bytes(system.cat_file(path, start=0, end=bytes_max))
    except Exception:  # stores refuse any range of an empty file, and pyarrow's file systems one that begins at 0
        with system.open(path, "rb", cache_type="none") as stream:
            return bytes(stream.read(bytes_max))


def open_remote(system: Any, path: str, url: str, failure: type[Exception], **options: Any) -> BinaryIO:
    """Open the file that messages call `url`. Opening and reading it raise as in `store_errors`."""
    with store_errors(url, failure):
        return cast(BinaryIO, _RemoteFile(system.open(path, "rb", **options), url, failure))


class _RemoteFile(io.BufferedIOBase):
    def __init__(self, stream: BinaryIO, url: str, failure: type[Exception]) -> None:
        self._stream = stream
        self._url = url
        self._failure = failure

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def read(self, size: int | None = -1) -> bytes:
        with store_errors(self._url, self._failure):
            return self._stream.read(-1 if size is None else size)

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        with store_errors(self._url, self._failure):
            return self._stream.seek(offset, whence)

    def close(self) -> None:
        super().close()
        self._stream.close()
