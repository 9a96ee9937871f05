"""The disk and the boot id of a machine that can lose power. Use this only in a process that `UNSHARE` has started.

The disk is an ext4 image. Unsynced data is in the page cache of the mounted file system, and not yet in the image, so
a copy of the image has what a disk would have after a power cut.
"""

from __future__ import annotations

import os
import subprocess
import uuid
from pathlib import Path

from roamcast.mh_agent.clock import boot_id
from tests.support.tools import find_tool
from tests.support.waiting import until

UNSHARE = ("unshare", "--mount", "--pid", "--mount-proc", "--kill-child")
"""When this command ends, even by a kill, the kernel ends its processes, unmounts, and frees the loop device."""
IMAGE_BYTES = 256 << 20
BOOT_ID = "/proc/sys/kernel/random/boot_id"


def create_image(path: Path) -> None:
    """Create an empty file system that the kernel need not initialise in the background."""
    with path.open("xb") as file:
        file.truncate(IMAGE_BYTES)
    _run(find_tool("mkfs.ext4"), "-q", "-b", "4096", "-E", "lazy_itable_init=0,lazy_journal_init=0", path)


class Machine:
    """A machine whose disk `image` is mounted at `volume`."""

    def __init__(self, image: Path) -> None:
        assert os.getpid() == 1, "the mounts would affect other processes; start this program with UNSHARE"
        self._image = image
        self._boot_file = image.with_name("boot_id")
        self.volume = image.with_name("volume")
        self.volume.mkdir()
        self._boot_file.touch()
        _run("mount", "--bind", self._boot_file, BOOT_ID)
        self._boot()

    def cut_power(self) -> None:
        """Lose all unsynced data, and boot again. No process may have a file of the volume open."""
        control = self.volume / f"unsynced-{boot_id()}"
        control.write_text("This must be lost.")
        copy = self._image.with_suffix(".copy")
        until(lambda: self._try_copy(copy), "the image is copied between two writes of the kernel")
        _run("umount", self.volume)
        copy.replace(self._image)
        self._boot()
        assert not (control.exists() and control.read_text()), "an unsynced file has survived the power cut"

    def _boot(self) -> None:
        _run("mount", "-o", "loop,commit=600", self._image, self.volume)  # no timer commits the journal
        self._boot_file.write_text(new_id := str(uuid.uuid4()))
        assert boot_id() == new_id

    def _try_copy(self, copy: Path) -> bool:
        """Copy the image. Return False if the device was not idle, because the copy may then mix two moments."""
        device = self.volume.stat().st_dev
        statistics = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
        before = statistics.read_text()
        _run("cp", "--sparse=always", self._image, copy)
        requests_in_flight = int(before.split()[8])
        return not requests_in_flight and statistics.read_text() == before


def _run(*command: str | Path) -> None:
    subprocess.run(command, check=True)
