"""Reading from fsspec file systems, each of which reports network failures with exceptions of its own."""

from __future__ import annotations

import io
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, BinaryIO, cast

from roamcast.transport.url_secrets import shown


@contextmanager
def reaching(url: str, failure: type[Exception]) -> Iterator[None]:
    """Raise `failure` if the store behind `url` fails. An `OSError` about one file is passed on."""
    try:
        yield
    except Exception as error:
        if isinstance(error, OSError) and not isinstance(error, ConnectionError | TimeoutError):
            raise
        cause = shown(str(error), url) or type(error).__name__
        raise failure(f"{shown(url)}: cannot be read ({cause}); check the connection and try again") from None


def open_remote(system: Any, path: str, url: str, failure: type[Exception], **options: Any) -> BinaryIO:
    """Open a file for reading. Opening and reading it raise as in `reaching`."""
    with reaching(url, failure):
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
        with reaching(self._url, self._failure):
            return self._stream.read(-1 if size is None else size)

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        with reaching(self._url, self._failure):
            return self._stream.seek(offset, whence)

    def close(self) -> None:
        super().close()
        self._stream.close()
