"""A small volume for one station, which the run can fill. It is mounted in a private namespace and vanishes with it."""

from __future__ import annotations

import errno
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

UNSHARE = ("unshare", "--user", "--map-root-user", "--mount")
IN_NAMESPACE = "ROAMCAST_SOAK_NAMESPACE"
SIZE_MIB = 512


def enter_namespace() -> bool:
    """Restart this program in its own mount namespace. Return True once it is there, or False if it cannot be."""
    if IN_NAMESPACE in os.environ:
        return True
    if shutil.which(UNSHARE[0]) is None or subprocess.run([*UNSHARE, "true"], capture_output=True).returncode:
        return False
    sys.stdout.flush()
    os.execvpe(UNSHARE[0], [*UNSHARE, sys.executable, *sys.orig_argv[1:]], {**os.environ, IN_NAMESPACE: "1"})


class SmallDisk:
    """A volume at `path` that holds the station directory `directory`, which becomes a symbolic link."""

    def __init__(self, path: Path, directory: Path) -> None:
        self._path = path
        self._directory = directory
        path.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={SIZE_MIB}m", "tmpfs", str(path)], check=True)
        shutil.move(directory, path / directory.name)
        directory.symlink_to(path / directory.name)

    @contextmanager
    def filled(self) -> Iterator[None]:
        """Fill the volume to the last block for the duration of the context."""
        filler = self._path / "filler"
        with filler.open("wb", buffering=0) as file:
            try:
                while True:
                    file.write(bytes(1 << 20))
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
        try:
            yield
        finally:
            filler.unlink()

    def close(self) -> None:
        """Move the stopped station's directory back, and unmount the volume."""
        self._directory.unlink()
        shutil.move(self._path / self._directory.name, self._directory)
        subprocess.run(["umount", "-l", str(self._path)], check=True)
