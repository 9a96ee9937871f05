"""Validate the golden vectors against `wire.cddl` with pycddl, which shares no code with our codec.

pycddl 0.6 mishandles several standard constructs. On the unchanged file it accepts `[999]` as a frame and crashes on
a label that is also a rule name. `simplified_rules` therefore rewrites those constructs, and each vector is checked
against its own rule. The limits that this loosens are checked by test_wire_contract.py.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from functools import cache
from importlib import import_module
from importlib.resources import files
from types import ModuleType

import pytest
from cbor2 import dumps, loads

from tests.support.release import ROOT
from tests.support.tools import lacking
from tests.unit.transport.cddl import read_rules
from tests.vectors.examples import FOLDER, LINKS


@pytest.fixture(scope="module")
def pycddl(tmp_path_factory: pytest.TempPathFactory) -> ModuleType:
    """The library, which has no wheel since Python 3.14. pip builds it once, and keeps the result in its cache."""
    if not shutil.which("rustup"):
        lacking("Rust, to build pycddl", "see https://rustup.rs")
    folder = tmp_path_factory.mktemp("pycddl")
    # The source asks for an old Rust, and its PyO3 accepts a newer Python only through the stable ABI.
    toolchain = subprocess.check_output(["rustup", "default"], text=True).split()[0]
    variables = os.environ | {"RUSTUP_TOOLCHAIN": toolchain, "PYO3_USE_ABI3_FORWARD_COMPATIBILITY": "1"}
    variables |= {"CARGO_PROFILE_RELEASE_OPT_LEVEL": "0", "CARGO_PROFILE_RELEASE_LTO": "off"}  # a quicker build
    options = ["--quiet", "--target", folder, "--constraint", ROOT / "constraints.txt"]
    subprocess.run([sys.executable, "-m", "pip", "install", *options, "pycddl"], env=variables, check=True)
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(folder)
        return import_module("pycddl")


def simplified_rules(text: str) -> dict[str, str]:
    """Return the rules of a CDDL file in the subset that pycddl evaluates correctly."""
    rules: dict[str, str] = {}

    def name_choice(choice: re.Match[str]) -> str:
        name = f"choice{len(rules)}"
        rules[name] = " / ".join(reversed(choice[0].split(" / ")))  # null must come before an array
        return name

    for name, rule in read_rules(text).items():
        rule = re.sub(r"[a-z0-9-]+: ", "", rule)  # labels in arrays have no meaning
        rule = re.sub(r", growth ?\]", "]", rule)  # the vectors have no elements of a newer version
        rule = re.sub(r"-\d+\.\.\d+", "int", rule)  # a range with a negative bound
        rule = re.sub(r"\{\*\d+ tstr .*?\}", "{* tstr => bstr}", rule)  # size limits in a map
        rule = re.sub(r"\[\*\d+ \(natural, item\)\]", "[* natural / item]", rule)  # MSG's repeated group
        rule = rule.replace("[natural, item]", "[* natural / item]")  # pycddl checks an item only in this form
        rule = re.sub(r"\[\*\d+ \([^()]*\)\]", "[* uint]", rule)  # a repeated group of numbers
        rule = re.sub(r"(?<=[,*?] )([\w.-]+|\[[\w, ]+\])( / [\w.-]+)+(?= ?[,\]])", name_choice, rule)  # inline choice
        rules[name] = rule
    rules["item"] = " / ".join(form for rule in re.findall(r"\[.*?\]", rules["item"]) for form in forms_of(rule))
    return rules


def forms_of(rule: str) -> list[str]:
    """Return an array once for each number of its optional elements, of which pycddl can match only one."""
    required, *optional = rule.removesuffix("]").split(", ? ")
    return [", ".join([required, *optional[:count]]) + "]" for count in range(len(optional) + 1)]


RULES = simplified_rules((files("roamcast.transport") / "wire.cddl").read_text())
FRAME_RULES = {int(kind[1]): name for name, rule in RULES.items() if (kind := re.match(r"\[(\d+)[,\]]", rule))}
FIELD_COUNTS = {layout.kind: len(layout.parts) for link, _ in LINKS for layout in link.layouts}
VECTORS = {path.stem: bytes.fromhex(path.read_text()) for path in sorted(FOLDER.glob("*.hex"))}


@cache
def schema_of(kind: int, omitted: int) -> str:
    """Return a schema with the rule of this frame kind as its root, and the rules that it refers to.

    The rule's last `omitted` optional elements are removed, and the others become required.
    """
    names = [FRAME_RULES[kind]]
    required, *optional = RULES[names[0]].removesuffix("]").split(", ? ")
    rules = RULES | {names[0]: ", ".join([required, *optional[: len(optional) - omitted]]) + "]"}
    for name in names:
        names += [word for word in dict.fromkeys(re.findall(r"[\w-]+", rules[name])) if word in RULES.keys() - names]
    return "".join(f"{name} = {rules[name]}\n" for name in names)


@pytest.mark.full
@pytest.mark.parametrize("data", VECTORS.values(), ids=VECTORS)
def test_a_golden_vector_matches_its_rule_and_a_corrupted_one_does_not(pycddl: ModuleType, data: bytes) -> None:
    frame = loads(data)
    schema = pycddl.Schema(schema_of(frame[0], 1 + FIELD_COUNTS[frame[0]] - len(frame)))
    schema.validate_cbor(data)
    wrong_types = [[*frame[:index], 1.5, *frame[index + 1 :]] for index in range(len(frame))]
    for corrupted in (frame[:-1], [200, *frame[1:]], *wrong_types):
        with pytest.raises(pycddl.ValidationError):
            schema.validate_cbor(dumps(corrupted))


def test_every_frame_rule_has_a_golden_vector() -> None:
    assert {loads(data)[0] for data in VECTORS.values()} == FRAME_RULES.keys()
