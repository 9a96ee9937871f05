"""In-memory images of a store's state, in the form in which a station loads them."""

from __future__ import annotations

import dataclasses
from typing import Any

from roamcast.middleware.model.backlog import Backlog, BacklogEntry
from roamcast.middleware.model.config_records import (
    LanImage,
    LanWrite,
)
from roamcast.middleware.model.rows import CONTROL_KINDS, Row
from roamcast.middleware.model.settings import Settings
from roamcast.middleware.model.view import View
from roamcast.middleware.model.writes import (
    DurableState,
)
from roamcast.middleware.station.core import StationCore
from roamcast.transport.wire.host_fast import decode_item, encode_item

ALL = 1 << 30


def header(row: Row) -> Row:
    """Return the entry as the store loads it."""
    needed = row.position is None and row.kind in CONTROL_KINDS
    return row if needed else dataclasses.replace(row, item=None if row.size else b"")


def headers(backlog: Backlog) -> list[BacklogEntry]:
    return [entry._replace(row=header(entry.row)) for entry in backlog.following(0, ALL)]


def stored_form(image: DurableState) -> dict[str, Any]:
    """Return the image as `load` does: without payloads, and without empty spools."""
    form = {field.name: getattr(image, field.name) for field in dataclasses.fields(DurableState)}
    form["rows"] = {i: header(row) for i, row in image.rows.items()}
    form["backlog"] = headers(image.backlog)
    form["items"] = {i: dataclasses.replace(it, item=None if it.size else b"") for i, it in image.items.items()}
    form["spools"] = {key: spool for key, spool in image.spools.items() if spool}
    form["lan"] = LanImage(
        dict(image.lan.entries), image.lan.alive, [], dict(image.lan.history), dict(image.lan.learned)
    )
    form["lan"].incomplete = image.lan.incomplete
    for key in image.lan.history:
        form["lan"].forget(key)
    return form


def image_of(*writes: LanWrite) -> LanImage:
    image = LanImage()
    for write in writes:
        image.apply(write)
    return image


def in_use(*writes: LanWrite) -> LanImage:
    """Return the part of the configuration that a station keeps in memory after these writes."""
    image = image_of(*writes)
    image.found = []
    for key in list(image.history):
        image.forget(key)
    return image


JOINING = View((1, 2), serving=False, sponsor=2)


def core_over(image: DurableState) -> StationCore:
    return StationCore(
        slot=1, founders=(1, 2), settings=Settings(), image=image, encode_item=encode_item, decode_item=decode_item
    )
