"""An `Output` on an object store, which can neither rename a folder nor lock one.

A folder is uploaded under a hidden prefix, followed by a manifest that commits it. Its objects are then copied into
place in their order of creation. The next run repeats the copy if it finds a manifest, and discards other prefixes.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import BinaryIO

from roamcast.analytics.storage.interface import PART, Create, PublishError
from roamcast.analytics.storage.locations import Location
from roamcast.transport.url_secrets import shown

MANIFEST = "manifest.json"
PROBE = ".writable"
BLOCK_BYTES = 16 << 20
"""The size of the parts of an upload, each of which is held in memory."""


class ObjectStoreOutput:
    """An `Output` on any fsspec file system. The caller must not start two runs on it at once.

    Raises:
        UnsupportedLocation: No installed package serves the URL.
    """

    def __init__(self, location: Location) -> None:
        self._url = shown(location.url).rstrip("/")
        self._system, self._root = location.open()

    def shown(self, path: str) -> str:
        """See `Output`."""
        return f"{self._url}/{path}"

    @contextmanager
    def locked(self) -> Iterator[None]:
        """See `Output`."""
        try:
            self._system.invalidate_cache()
            self._system.pipe_file(f"{self._root}/{PROBE}", b"")
            self._system.rm_file(f"{self._root}/{PROBE}")
            for part in self._children():
                if part.startswith(".") and part.endswith(PART):
                    self._finish(f"{self._root}/{part}")
        except Exception as error:  # each file system has exceptions of its own
            raise PublishError(f"{self._url}: reports cannot be written here ({error})") from None
        yield

    def folders_with(self, name: str) -> list[str]:
        """See `Output`."""
        folders = (folder for folder in self._children() if not folder.startswith("."))
        return [folder for folder in folders if self._system.isfile(f"{self._root}/{folder}/{name}")]

    def open(self, path: str) -> BinaryIO:
        """See `Output`."""
        stream: BinaryIO = self._system.open(f"{self._root}/{path}", "rb")
        return stream

    @contextmanager
    def replacing(self, folder: str, run: str) -> Iterator[Create]:
        """See `Output`."""
        part = f"{self._root}/.{folder.replace('/', '.')}.{run}{PART}"
        names: list[str] = []

        def create(name: str) -> BinaryIO:
            names.append(name)
            stream: BinaryIO = self._system.open(f"{part}/{name}", "wb", block_size=BLOCK_BYTES)
            return stream

        try:
            yield create
            self._system.pipe_file(f"{part}/{MANIFEST}", json.dumps({"folder": folder, "files": names}).encode())
        except BaseException as error:
            with suppress(Exception):
                self._system.rm(part, recursive=True)
            if not self._is_storage_error(error):
                raise
            raise PublishError(f"{self.shown(folder)}: could not be written ({error}); nothing was changed") from None
        try:
            self._finish(part)
        except Exception as error:
            raise PublishError(
                f"{self.shown(folder)}: was uploaded but not put in place ({error}); the next run does that"
            ) from None

    @staticmethod
    def _is_storage_error(error: BaseException) -> bool:
        """Return whether an error comes from the file system. The S3 client's network errors are no `OSError`."""
        return isinstance(error, OSError) or "boto" in type(error).__module__

    def _children(self) -> list[str]:
        try:
            return sorted(path.rstrip("/").rpartition("/")[2] for path in self._system.ls(self._root, detail=False))
        except FileNotFoundError:
            return []

    def _finish(self, part: str) -> None:
        """Put a committed upload in place, and remove its prefix."""
        self._system.invalidate_cache()
        if self._system.isfile(f"{part}/{MANIFEST}"):
            manifest = json.loads(self._system.cat_file(f"{part}/{MANIFEST}"))
            target = f"{self._root}/{manifest['folder']}"
            for name in manifest["files"]:
                self._system.cp_file(f"{part}/{name}", f"{target}/{name}")
            self._system.invalidate_cache()
            for path in set(self._system.find(target)) - {f"{target}/{name}" for name in manifest["files"]}:
                self._system.rm_file(path)
            self._system.rm_file(f"{part}/{MANIFEST}")
        with suppress(FileNotFoundError):
            self._system.rm(part, recursive=True)
