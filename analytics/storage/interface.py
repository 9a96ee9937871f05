"""The `Output` protocol: the folder that holds the reports and the carried state."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import BinaryIO, Protocol

PART = ".part"
"""The suffix of a hidden folder that is being written."""

Create = Callable[[str], AbstractContextManager[BinaryIO]]
"""Creates the file with a relative path. It is durable once the context ends."""


class PublishError(Exception):
    """The output cannot be used. No partial result is visible."""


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

    def open(self, path: str) -> BinaryIO:
        """Open a file for reading. Raises OSError, or PublishError if the store cannot be reached."""

    def replacing(self, folder: str, run: str) -> AbstractContextManager[Create]:
        """Collect the files of `folder`, and put them in its place if the context ends normally.

        The file that is created last marks the folder as complete. `run` is a name that no other run has.

        Raises:
            PublishError: It could not be written. The previous content is unchanged.
        """

    def put(self, name: str, content: bytes) -> None:
        """Create or replace a small file in the folder itself, atomically. Raises PublishError."""
