"""One trial: flip a bit in a copy of a sample, take a backup, run the story, and record what happened."""

from __future__ import annotations

import shutil
import traceback
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from pathlib import Path
from unittest.mock import patch

from roamcast.mh_agent import Message
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.errors import StoreUnusable
from roamcast.mss_station.store import STORE_NAME, opening
from roamcast.mss_station.store.copying import copy_store
from tests.damage import stories
from tests.damage.flips import Flip
from tests.damage.samples import Sample
from tests.damage.stages import VICTIM, NoStation, ProcessStage, Stage, Stalled, SteppedStage, virtual_time


@dataclass(frozen=True)
class Trial:
    sample: Sample
    flip: Flip | None = None
    reads_first: bool = False
    is_large: bool = False
    """Whether a stepped station takes its store for one that is too large to be checked at the start."""
    has_processes: bool = False


@dataclass
class Result:
    events: dict[str, list] = field(default_factory=dict)
    """The events of each host, and of each reader of station mail."""
    is_finished: bool = False
    """Whether the story has reached its end."""
    stop_reason: str | None = None
    backup_refusal: str | None = None
    stall: str | None = None
    exception: str | None = None
    writes: set[str] = field(default_factory=set)


def run(trial: Trial, scratch: Path) -> Result:
    """Run a trial in the empty directory `scratch`."""
    result, home = Result(), scratch / "group"
    shutil.copytree(trial.sample.home, home)
    if trial.flip:
        trial.flip.apply(home / VICTIM / STORE_NAME)
    with ExitStack() as stack:
        if trial.has_processes:
            stage = ProcessStage(home)
        else:
            stage = SteppedStage(home, stack.enter_context(virtual_time(trial.sample.wall + SECOND)))
            result.writes = stage.writes
        if trial.is_large:
            stack.enter_context(patch.object(opening, "FULL_CHECK_BYTES", 0))
        try:
            result.backup_refusal = _back_up(home / VICTIM, scratch)
            with closing(stage):
                _play(trial, stage)
            result.is_finished = True
        except NoStation:
            pass
        except Stalled as error:
            result.stall = f"waiting for {error}"
        except Exception:
            result.exception = traceback.format_exc()
    result.stop_reason = stage.stop_reason
    result.events = {reader: list(map(_plain, events)) for reader, events in stage.events.items()}
    return result


def _back_up(station: Path, target: Path) -> str | None:
    try:
        copy_store(station, target)
    except StoreUnusable as error:
        return str(error)
    return None


def _play(trial: Trial, stage: Stage) -> None:
    peers = trial.sample.peers
    # A stepped trial ends if the victim refuses to start. Its peers would do the same after each such flip.
    for station in (*peers, VICTIM) if trial.has_processes else (VICTIM, *peers):
        stage.start(station)
        if not stage.stations:
            raise NoStation
    stories.use(stage, peers, reads_first=trial.reads_first)


def _plain(event: object) -> object:
    """Return the fields of an event that are the same in every right run."""
    if not isinstance(event, Message):
        return event if isinstance(event, tuple) else repr(event)
    names = ["body", "sender", "key", "topic", "own", "mail", "retained", "headers", "in_reply_to"]
    if event.body.startswith(b"old"):
        names += ["id", "stamp", "time", "expires_at"]
    return {name: getattr(event, name) for name in names}
