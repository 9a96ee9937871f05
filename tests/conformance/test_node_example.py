"""The parts of examples/node_agent that the suite does not reach: its codec, its command and its texts."""

from __future__ import annotations

import ast
import json
import re
import shutil
import subprocess
import threading
from contextlib import ExitStack
from pathlib import Path

import pytest

from roamcast.mss_station.testing import LocalGroup
from tests.conformance.scene import read_through, texts
from tests.support.bundles import node_command
from tests.support.node_packages import node_example
from tests.support.tools import run_tool
from tests.support.waiting import TIMEOUT_S, until

ROOT = Path(__file__).resolve().parents[2]
VECTORS = ROOT / "tests/vectors"

DECODE = """
import { readFileSync } from "node:fs";
import { decode, encode, entriesOf } from "./src/wire.js";
const results = JSON.parse(readFileSync(0, "utf8")).map((hex) => {
  const frame = decode(Buffer.from(hex, "hex"));
  const again = frame.type === "OTHER" ? "" : Buffer.from(encode(frame)).toString("hex");
  return [frame.type === "MSG" ? { ...frame, entries: entriesOf(frame).map(Object.values) } : frame, again];
});
const exact = (_, v) => (typeof v === "bigint" ? `int:${v}` : v instanceof Uint8Array ? [...v] : v);
console.log(JSON.stringify(results, exact).replace(/"int:(-?\\d+)"/g, "$1"));
"""

SAVE = """
import fs from "node:fs";
import { State } from "./src/state.js";
const { renameSync } = fs;
fs.renameSync = (...names) => console.log("rename") ?? renameSync(...names);
fs.fsyncSync = (file) => console.log(fs.fstatSync(file).isDirectory() ? "folder" : `${fs.fstatSync(file).size} bytes`);
new State(process.argv[1], { name: "ada", last: 1 }).save();
"""


class NodeAgent:
    """A process of cli.js, and everything that it has printed."""

    def __init__(self, program, credential, *options):
        command = [*node_command(), program / "cli.js", credential, *options]
        pipe = subprocess.PIPE
        self.process = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, encoding="utf-8")
        self.lines = []
        self.reader = threading.Thread(target=lambda: self.lines.extend(map(json.loads, self.process.stdout)))
        self.reader.start()

    def tell(self, *commands):
        self.process.stdin.write("".join(f"{command}\n" for command in commands))
        self.process.stdin.flush()

    def printed(self, kind):
        return [line for line in list(self.lines) if line["type"] == kind]

    def wait(self, condition, what):
        def check():
            assert self.process.poll() is None, self.process.stderr.read()
            return condition()

        try:
            return until(check, what)
        except AssertionError as error:
            error.add_note(f"the Node agent's last lines: {self.lines[-10:]}")
            raise

    def expect(self, kind, count=1):
        self.wait(lambda: len(self.printed(kind)) >= count, f"{count} lines of type {kind}")
        return self.printed(kind)

    def reaches(self, **status):
        self.wait(lambda: any(status.items() <= s.items() for s in self.printed("status")[-1:]), f"status {status}")

    def bodies_through(self, last):
        self.wait(lambda: any(line["body"] == last for line in self.printed("message")), f"the message {last}")
        return [line["body"] for line in self.printed("message")]

    def failure(self):
        assert self.process.wait(TIMEOUT_S) == 1
        return self.process.stderr.read()

    def close(self):
        self.process.stdin.close()
        assert self.process.wait(TIMEOUT_S) == 0

    def kill(self):
        self.process.kill()
        self.reader.join()
        self.process.__exit__(None, None, None)


@pytest.fixture(scope="module")
def program(tmp_path_factory):
    return node_example(tmp_path_factory)


@pytest.fixture
def start_group():
    """Start a group that ends after the Node agents, which write their states into its directory."""
    with ExitStack() as stack:
        yield lambda *arguments, **options: stack.enter_context(LocalGroup(*arguments, **options))


@pytest.fixture
def node(program, start_group):
    with ExitStack() as stack:

        def start(credential, *options):
            agent = NodeAgent(program, credential, *options)
            stack.callback(agent.kill)
            return agent

        yield start


def flat(value):
    return [x for part in value for x in flat(part)] if isinstance(value, list | tuple | bytes) else [value]


def described_fields(text):
    """Return the fields of a vector's .txt file by their names in JavaScript, with each item as its first 7 values."""
    fields = {}
    for name, value in re.findall(r"^  (\w+) = (.*)$", text, re.MULTILINE):
        tree = ast.parse(re.sub(r"<Kind\.\w+: (\d+)>", r"\1", value), mode="eval").body
        fields[re.sub(r"_(.)", lambda match: match[1].upper(), name)] = values_of(tree)
    return fields


def values_of(tree):
    if isinstance(tree, ast.Call):
        return [values_of(keyword.value) for keyword in tree.keywords[:7]]
    if isinstance(tree, ast.Dict):  # a body with its properties
        return ast.literal_eval(tree)["body"]
    return [values_of(part) for part in tree.elts] if isinstance(tree, ast.Tuple) else ast.literal_eval(tree)


def test_the_codec_agrees_with_the_vectors(program):
    files = sorted(VECTORS.glob("*.hex"))
    encodings = [file.read_text().strip() for file in files]
    code, output = run_tool("node", "--input-type=module", "-e", DECODE, input=json.dumps(encodings), cwd=program)
    assert code == 0, output
    checked, identical = set(), set()
    for file, encoding, (frame, again) in zip(files, encodings, json.loads(output), strict=True):
        if (kind := frame.pop("type")) == "OTHER":
            continue
        text = file.with_suffix(".txt").read_text(encoding="utf-8")
        assert text.split(",")[0].upper() == kind.replace("_", "")
        described = described_fields(text)
        assert {name: flat(value) for name, value in frame.items()} == {n: flat(described[n]) for n in frame}, file.name
        # The first byte is the array's length. The agent skips the elements that later versions append.
        assert encoding[2:].startswith(again[2:]), file.name
        checked.add(kind)
        if again == encoding:
            identical.add(kind)
    assert checked == identical and len(checked) == 21


def test_the_state_is_synced_before_its_rename_and_the_folder_after_it(program, tmp_path):
    code, output = run_tool("node", "--input-type=module", "-e", SAVE, state := tmp_path / "state", cwd=program)
    assert code == 0, output
    assert output.splitlines() == [f"{state.stat().st_size} bytes", "rename", "folder"]


def test_messages_travel_both_ways_and_bad_ones_are_reported(start_group, node):
    group = start_group(hosts=["js"])
    py, js = group.agent("py"), node(group.credential("js"))
    large = "x" * 200_000
    js.tell("send py grüße 雪", "send nobody lost", f"send py {large * 2}", f"send {'n' * 65} a", "move mars", "dance")
    js.tell(f"send py {large}", "broadcast to all")
    assert read_through(py, "to all") == ["grüße 雪", large, "to all"]
    py.send("js", large, headers={"ignored": "by host link 1.1"})
    py.broadcast("bye")
    assert js.bodies_through("bye") == ["to all", large, "bye"]
    senders = [(line["sender"], line["direct"]) for line in js.printed("message")]
    assert senders == [("js", False), ("py", True), ("py", False)]
    [refusal] = js.printed("refused")
    assert refusal["number"] == 2 and "nobody" in refusal["reason"]
    causes = ["at most 262144 bytes", "1 to 64 bytes", "no station mars", "the commands are"]
    assert all(cause in line["text"] for cause, line in zip(causes, js.printed("error"), strict=True))
    js.reaches(stored=4)
    js.close()


def test_an_old_copy_of_the_state_stops_the_agent_and_a_new_state_replaces_it(group, node, tmp_path):
    py, credential = group.agent("py-copy"), group.credential("js-copy")
    state, copy = tmp_path / "state", tmp_path / "copy"
    for number in (1, 2):
        js = node(credential, "--state", state)
        js.tell(f"send py-copy up{number}")
        js.reaches(stored=number)
        js.close()
        if number == 1:
            shutil.copy(state, copy)
    assert "move the state file away" in node(credential, "--state", copy).failure()

    fresh = node(credential, "--state", tmp_path / "fresh")
    fresh.tell("send py-copy up3")
    assert read_through(py, "up3") == texts("up", 1, 4)
    fresh.expect("state-lost")
    assert "another agent has taken over" in node(credential, "--state", state).failure()
    group.admin.hosts.revoke("js-copy")
    assert "revoked" in fresh.failure()


def test_a_sender_that_is_told_to_wait_resends_without_duplicates(start_group, node):
    group = start_group(hosts=["js"], settings={"sender-byte-rate": "1kB"})
    py, js = group.agent("py"), node(group.credential("js"))
    js.tell(f"send py {'x' * 200_000}", *texts("send py up", 0, 3))
    js.wait(lambda: any("sender-byte-rate" in (s["problem"] or "") for s in js.printed("status")), "a WAIT")
    group.admin.settings.set("sender-byte-rate", "0B")
    js.reaches(stored=4, problem=None)
    js.tell("send py up3")
    assert read_through(py, "up3")[1:] == texts("up", 0, 4)


def test_the_command_moves_and_acknowledges_on_request(group, node):
    py, credential = group.agent("py-manual"), group.credential("js-manual")
    js = node(credential, "--manual-ack")
    js.wait(lambda: any(status["station"] for status in js.printed("status")), "a session")
    py.send("js-manual", "down0")
    js.bodies_through("down0")
    js.tell("ack", "move s2", "send py-manual up")
    js.expect("acknowledged")
    js.expect("queued")
    py.send("js-manual", "down1")
    js.bodies_through("down1")
    js.kill()
    assert node(credential).bodies_through("down1") == ["down1"]
    assert read_through(py, "up") == ["up"]


def test_damaged_files_are_refused_without_showing_the_secret(group, node, tmp_path):
    credential, damaged = group.credential("js-files"), tmp_path / "damaged"
    damaged.write_text(credential.read_text().replace('secret = "', "secret = "))
    assert re.fullmatch(r"\S+ is not a credential: invalid TOML in line \d+\n", node(damaged).failure())
    assert "move it away" in node(credential, "--state", damaged).failure()
