"""The `Output` protocol: the folder that holds the reports and the carried state."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from typing import BinaryIO, Protocol, runtime_checkable

PART = ".part"
"""The suffix of a hidden folder that is being written."""

Create = Callable[[str], AbstractContextManager[BinaryIO]]
"""Creates the file with a relative path. It is durable once the context ends."""


class PublishError(Exception):
    """The output cannot be used. No partial result is visible."""


class Remote(Protocol):
    """A picklable handle with which a task writes to a `SharedFolder`. Its files count only once they are adopted."""

    def can_create(self, name: str) -> bool:
        """Return whether this process sees the folder, and may write the file."""

    def create(self, name: str) -> AbstractContextManager[BinaryIO]:
        """Create a file."""


@runtime_checkable
class SharedFolder(Protocol):
    """A `Create` whose folder other machines can write to as well."""

    is_reachable: bool
    """False once a task has failed to write to the folder."""

    def __call__(self, name: str, /) -> AbstractContextManager[BinaryIO]:
        """See `Create`."""

    def remote(self) -> Remote:
        """Return what another machine needs to write here."""

    def adopt(self, paths: Mapping[str, str]) -> None:
        """Make files of `Remote.create` part of the folder. `paths` has the relative path for each name."""


class Output(Protocol):
    """A folder whose subfolders are replaced as a whole. Paths are relative and use `/`."""

    def shown(self, path: str) -> str:
        """Return the name of a path for messages."""

    def locked(self) -> AbstractContextManager[None]:
        """Prepare the folder for a run, and finish or undo what killed runs have left.

        Raises:
            PublishError: Another audit is running in it, or it cannot be written.
        """

    def folders_with(self, name: str) -> list[str]:
        """Return the visible subfolders that contain the file `name`, sorted."""

    def names_in(self, folder: str) -> list[str]:
        """Return the names of the visible files and subfolders in a folder, sorted. The caller holds the lock."""

    def files_in(self, folder: str) -> list[str]:
        """Return the names of the visible files in a folder, sorted. The list is empty if it is no folder."""

    def open(self, path: str) -> BinaryIO:
        """Open a file for reading. Raises OSError, or PublishError if the store cannot be reached."""

    def replacing(self, folder: str, run: str) -> AbstractContextManager[Create]:
        """Collect the files of `folder`, and put them in its place if the context ends normally.

        The file that is created last marks the folder as complete. `run` is a name that no other run has. The
        result is a `SharedFolder`.

        Raises:
            PublishError: It could not be written. The previous content is unchanged.
        """

    def put(self, name: str, content: bytes) -> None:
        """Create or replace a small file in the folder itself, atomically. Raises PublishError."""
