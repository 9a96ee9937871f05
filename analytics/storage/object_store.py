"""An `Output` on an object store, which cannot rename a folder.

A folder is uploaded under a hidden prefix, followed by a manifest that commits it. Its objects are then copied into
place, the tables side by side and the others in their order of creation, and the manifest is removed. While a manifest
exists, the folder in place may be a mixture of two runs, so it is read from the prefix instead. The next run repeats
the copy.

A run confirms its `Lease` before it changes what readers see. It may be paused just after that, so a run that takes
over also finishes or removes every upload, which leaves the paused run nothing to commit or to copy.
"""

from __future__ import annotations

import errno
import json
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from itertools import groupby
from posixpath import basename, dirname
from typing import Any, BinaryIO, NamedTuple

from roamcast.analytics.storage.interface import PART, Create, PublishError
from roamcast.analytics.storage.lease import Lease, LeaseUnsupported
from roamcast.analytics.storage.locations import Location
from roamcast.analytics.storage.remote import children, is_file, open_remote, store_errors
from roamcast.transport.url_secrets import redact_urls

MANIFEST = "manifest.json"
PROBE = ".writable"
TASKS = ".tasks"
"""The folder in a prefix to which other machines write."""

ATTEMPTS_MAX = 10
COPIES_AT_ONCE = 16
BLOCK_BYTES = 16 << 20
"""The size of the parts of an upload, each of which is held in memory."""

ABANDONED_SECONDS = 86_400
"""The age at which an uncommitted upload is removed. A younger one may belong to a run without a lease."""


class _Upload(NamedTuple):
    part: str
    folder: str
    files: list[str]


class _Remote(NamedTuple):
    """A `Remote` for the folder `path` on the file system of `location`."""

    location: Location
    path: str

    def can_create(self, name: str) -> bool:
        try:
            system = _patient(self.location.open()[0])
            system.cat_file(f"{self.path}/{PROBE}")
            system.pipe_file(f"{self.path}/{name}", b"")
        except Exception:  # each file system has exceptions of its own
            return False
        return True

    def create(self, name: str) -> BinaryIO:
        return _created(self.location.open()[0], f"{self.path}/{name}")


class _Prefix:
    """The `SharedFolder` of an upload."""

    def __init__(self, location: Location, system: Any, upload: _Upload) -> None:
        self.is_reachable = True
        self._system = system
        self._upload = upload
        self._remote = _Remote(location, f"{upload.part}/{TASKS}")

    def __call__(self, name: str, /) -> BinaryIO:
        self._upload.files.append(name)
        return _created(self._system, f"{self._upload.part}/{name}")

    def remote(self) -> _Remote:
        self._system.pipe_file(f"{self._remote.path}/{PROBE}", b"")
        return self._remote

    def adopt(self, paths: Mapping[str, str]) -> None:
        self._system.invalidate_cache()
        pairs = [(f"{self._remote.path}/{name}", f"{self._upload.part}/{path}") for name, path in paths.items()]
        _copy_all(self._system, pairs)
        self._upload.files.extend(paths.values())


class ObjectStoreOutput:
    """An `Output` on any fsspec file system. `warn` gets a message if the folder cannot be locked.

    Raises:
        UnsupportedLocation: No installed package serves the URL.
    """

    def __init__(self, location: Location, warn: Callable[[str], None]) -> None:
        self._url = redact_urls(location.url).rstrip("/")
        self._location = location
        self._system, self._root = location.open()
        self._warn = warn
        self._lease: Lease | None = None

    def shown(self, path: str) -> str:
        """See `Output`."""
        return f"{self._url}/{path}"

    @contextmanager
    def locked(self) -> Iterator[None]:
        """See `Output`."""
        with ExitStack() as held:
            with _write_errors(f"{self._url}: reports cannot be written here"):
                _patient(self._system).pipe_file(f"{self._root}/{PROBE}", b"")
                with suppress(FileNotFoundError):
                    self._system.rm_file(f"{self._root}/{PROBE}")
                try:
                    held.enter_context(self._leased())
                except LeaseUnsupported as reason:
                    self._warn(
                        f"{self._url}: cannot be locked ({reason}); run one audit at a time, "
                        "or upgrade the store or its fsspec package"
                    )
                for part in self._parts():
                    self._recover(part)
            yield

    def folders_with(self, name: str) -> list[str]:
        """See `Output`."""
        with store_errors(self._url, PublishError):
            uploads = self._unfinished()
            names = children(self._system, self._root)
            in_place = (folder for folder in names if not folder.startswith(".") and folder not in uploads)
            found = [folder for folder in in_place if is_file(self._system, f"{self._root}/{folder}/{name}")]
        found += (folder for folder, upload in uploads.items() if "/" not in folder and name in upload.files)
        return sorted(found)

    def names_in(self, folder: str) -> list[str]:
        """See `Output`."""
        with store_errors(self._url, PublishError):
            return [name for name in children(self._system, f"{self._root}/{folder}") if not name.startswith(".")]

    def files_in(self, folder: str) -> list[str]:
        """See `Output`."""
        with store_errors(self._url, PublishError):
            upload = next((each for each in self._unfinished().values() if folder.startswith(f"{each.folder}/")), None)
            if upload:
                paths = [f"{self._root}/{upload.folder}/{name}" for name in upload.files]
            else:
                paths = self._system.find(f"{self._root}/{folder}")
        names = (basename(path) for path in paths if dirname(path) == f"{self._root}/{folder}")
        return sorted(name for name in names if name and not name.startswith("."))

    def open(self, path: str) -> BinaryIO:
        """See `Output`."""
        with store_errors(self._url, PublishError):
            uploads = self._unfinished()
        for folder, upload in uploads.items():
            if (name := path.removeprefix(f"{folder}/")) == path:
                continue
            if name not in upload.files:
                raise FileNotFoundError(errno.ENOENT, "No such file or directory", self.shown(path))
            with suppress(FileNotFoundError):  # the upload has been put in place meanwhile
                return open_remote(self._system, f"{upload.part}/{name}", self.shown(path), PublishError)
        return open_remote(self._system, f"{self._root}/{path}", self.shown(path), PublishError)

    @contextmanager
    def replacing(self, folder: str, run: str) -> Iterator[Create]:
        """See `Output`."""
        part = f"{self._root}/.{folder.replace('/', '.')}.{run}.{int(time.time())}{PART}"
        upload = _Upload(part, folder, [])
        try:
            yield _Prefix(self._location, self._system, upload)
            self._confirm_lease()
            if not self._is_complete(upload):
                raise OSError("its uploaded files were removed, perhaps by another audit")
            manifest = json.dumps({"folder": folder, "files": upload.files})
            self._system.pipe_file(f"{part}/{MANIFEST}", manifest.encode())
        except BaseException as error:
            with suppress(Exception):
                self._remove(part)
            if not self._is_storage_error(error):
                raise
            raise PublishError(f"{self.shown(folder)}: could not be written ({error}); nothing was changed") from None
        with _write_errors(f"{self.shown(folder)}: was uploaded but not put in place", "; the next run does that"):
            self._confirm_lease()
            self._finish(upload)

    def put(self, name: str, content: bytes) -> None:
        """See `Output`."""
        with _write_errors(f"{self.shown(name)}: could not be written"):
            self._confirm_lease()
            self._system.pipe_file(f"{self._root}/{name}", content)

    @contextmanager
    def _leased(self) -> Iterator[None]:
        lease = Lease(self._system, self._root, self._url)
        with lease.held():
            self._lease = lease
            try:
                yield
            finally:
                self._lease = None

    def _confirm_lease(self) -> None:
        if self._lease:
            self._lease.confirm()

    @staticmethod
    def _is_storage_error(error: BaseException) -> bool:
        """Return whether an error comes from the file system. The S3 client's network errors are no `OSError`."""
        return isinstance(error, OSError) or "boto" in type(error).__module__

    def _parts(self) -> list[str]:
        """Return the prefixes of all uploads."""
        names = children(self._system, self._root)
        return [f"{self._root}/{name}" for name in names if name.startswith(".") and name.endswith(PART)]

    def _committed(self, part: str) -> _Upload | None:
        """Return the upload under a prefix, or None if it lacks its manifest or a file."""
        try:
            manifest = json.loads(self._system.cat_file(f"{part}/{MANIFEST}"))
        except FileNotFoundError:
            return None
        upload = _Upload(part, manifest["folder"], manifest["files"])
        return upload if self._is_complete(upload) else None

    def _is_complete(self, upload: _Upload) -> bool:
        self._system.invalidate_cache()
        return {f"{upload.part}/{name}" for name in upload.files} <= set(self._system.find(upload.part))

    def _unfinished(self) -> dict[str, _Upload]:
        """Return the committed uploads that may not be in place yet, by folder."""
        return {upload.folder: upload for upload in map(self._committed, self._parts()) if upload is not None}

    def _recover(self, part: str) -> None:
        self._confirm_lease()
        if upload := self._committed(part):
            self._finish(upload)
        elif _is_abandoned(part) or (self._lease and self._lease.has_taken_over):
            self._remove(part)

    def _finish(self, upload: _Upload) -> None:
        """Put a committed upload in place, and remove its prefix."""
        target = f"{self._root}/{upload.folder}"
        paths = {f"{target}/{name}" for name in upload.files}
        self._make_way(target, paths)
        try:
            for _, names in groupby(upload.files, lambda name: name.endswith(".parquet") or name):
                _copy_all(self._system, [(f"{upload.part}/{name}", f"{target}/{name}") for name in names])
        except FileNotFoundError:
            self._confirm_lease()
            self._system.invalidate_cache()
            if is_file(self._system, f"{upload.part}/{MANIFEST}"):
                raise
            return  # a run that started meanwhile has put it in place
        self._system.invalidate_cache()
        self._remove_published(set(self._system.find(target)) - paths)
        self._remove(upload.part)

    def _make_way(self, target: str, paths: set[str]) -> None:
        """Remove each file that becomes a folder of parts, and each such folder that becomes a file."""
        self._system.invalidate_cache()
        folders = set(map(dirname, paths))
        stale = [path for path in self._system.find(target) if path in folders or dirname(path) in paths]
        self._remove_published(stale)
        for folder in set(map(dirname, stale)) & paths:
            with suppress(OSError):  # most stores have no empty folders
                self._system.rmdir(folder)

    def _remove_published(self, paths: Iterable[str]) -> None:
        for path in paths:
            self._confirm_lease()
            with suppress(FileNotFoundError):
                self._system.rm_file(path)

    def _remove(self, part: str) -> None:
        """Remove a prefix. The manifest goes first, so that it never names a removed file."""
        with suppress(FileNotFoundError):
            self._system.rm_file(f"{part}/{MANIFEST}")
        with suppress(FileNotFoundError):
            self._system.rm(part, recursive=True)


@contextmanager
def _write_errors(failure: str, remedy: str = "") -> Iterator[None]:
    """Raise an error of the file system as a PublishError."""
    try:
        yield
    except PublishError:
        raise
    except Exception as error:  # each file system has exceptions of its own
        raise PublishError(f"{failure} ({error}){remedy}") from None


def _patient(system: Any) -> Any:
    """Make an S3 client repeat a request that gets status 429, as gcsfs does. R2 allows one write a second to a key."""
    if "s3" in system.protocol:
        system.s3.meta.events.register_first("needs-retry.s3", _seconds_to_wait, unique_id=__name__)
    return system


def _seconds_to_wait(response: Any, attempts: int, **_: Any) -> int | None:
    return 1 if response and response[0].status_code == 429 and attempts < ATTEMPTS_MAX else None


def _created(system: Any, path: str) -> BinaryIO:
    stream: BinaryIO = system.open(path, "wb", block_size=BLOCK_BYTES)
    return stream


def _copy_all(system: Any, pairs: Iterable[tuple[str, str]]) -> None:
    """Copy files within the store."""
    with ThreadPoolExecutor(COPIES_AT_ONCE) as pool:
        list(pool.map(lambda pair: system.cp_file(*pair), pairs))


def _is_abandoned(part: str) -> bool:
    """Return whether an upload began too long ago for its run to be alive."""
    begun = part.removesuffix(PART).rpartition(".")[2]
    return not begun.isdecimal() or time.time() - int(begun) >= ABANDONED_SECONDS
