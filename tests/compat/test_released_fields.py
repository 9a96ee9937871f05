"""Frames, effects and durable writes keep the field names of 0.1.0."""

from __future__ import annotations

from roamcast.middleware.released_paths import MOVED
from tests.compat.conftest import only
from tests.compat.interpreters import python
from tests.compat.releases import V0_1
from tests.compat.removed_names import REMOVED_CLASSES, REMOVED_FIELDS

CORE_INTERFACES = ("mobile_host.effects", "mobile_host.state", "causal_unicast.effects", "lan_update.effects")

LIST_FIELDS = """
import dataclasses, importlib, sys
for path in sys.argv[1:]:
    module = importlib.import_module("roamcast.middleware." + path)
    for name, cls in vars(module).items():
        if dataclasses.is_dataclass(cls) and cls.__module__ == module.__name__ and not name.startswith("_"):
            print(path, name, *(field.name for field in dataclasses.fields(cls) if not field.name.startswith("_")))
"""

CHECK_FIELDS = """
import importlib, sys
import roamcast.transport.codec
for line in sys.stdin:
    path, name, *fields = line.split()
    cls = getattr(importlib.import_module("roamcast.middleware." + path), name, None)
    if cls is None:
        print(path, name)
        continue
    for field in fields:
        if not hasattr(cls, field) and field not in cls.__dataclass_fields__:
            print(path, name, field)
"""

PROGRAM = """
from dataclasses import replace
from roamcast.middleware.host_frames import Ack
from roamcast.transport.codec import decode_up, encode_up

ack = decode_up(encode_up(replace(Ack(e=3, c=7), c=8)))
print(ack.e, ack.c)
"""

READER = """
import sys
from roamcast.transport.codec import decode_up

ack = decode_up(bytes.fromhex(sys.argv[1]))
print(ack.e, ack.c)
"""


@only(V0_1)
def test_every_released_field_exists(released_code):
    fields = python(LIST_FIELDS, *MOVED, *CORE_INTERFACES, code=released_code)
    assert "host_frames Ack e c" in fields
    removed = {f"{path} {name}" for path, names in REMOVED_CLASSES.items() for name in names}
    removed |= {f"{owner} {field}" for owner, names in REMOVED_FIELDS.items() for field in names.split()}
    assert set(python(CHECK_FIELDS, stdin=fields).splitlines()) == removed


@only(V0_1)
def test_a_program_constructs_and_reads_frames_by_their_released_names(released_code):
    assert python(PROGRAM) == python(PROGRAM, code=released_code) == "3 8\n"


@only(V0_1)
def test_a_program_that_imports_only_the_codec_reads_the_released_names(released_code):
    frame = python(PROGRAM.replace("print(ack.e, ack.c)", "print(encode_up(ack).hex())"), code=released_code).strip()
    assert python(READER, frame) == "3 8\n"
