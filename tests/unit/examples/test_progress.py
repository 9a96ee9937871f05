"""The progress of a run when a host is killed inside an acknowledgement."""

from __future__ import annotations

from pathlib import Path

from examples.demo.progress import Progress
from examples.demo.worker import Log


def test_an_interrupted_acknowledgement_counts_until_its_messages_come_again(tmp_path: Path) -> None:
    progress = Progress(tmp_path, ["a"])

    def missing_after(boot: int, *lines: str) -> set[str]:
        log = Log(str(tmp_path / f"w1-{boot}.jsonl"))
        for line in lines:
            event, uid = line.split()
            log.write(event, "a", uid=uid, to=None)
        progress.read()
        return progress.missing_at("a")

    assert missing_after(1, "sent m", "sent n", "delivered m", "delivered n") == {"m", "n"}
    assert missing_after(1, "acking n") == set()
    assert missing_after(2, "delivered m") == {"m", "n"}
    assert missing_after(2, "delivered n", "acking n", "acked n") == set()
