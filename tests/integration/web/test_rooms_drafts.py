"""The drafts of the chat with rooms, in Node, where a test decides when and how each send ends."""

from __future__ import annotations

import json
import shutil
import subprocess

import pytest

from tests.support.waiting import TIMEOUT_S
from tests.typescript import PACKAGE, built

BROWSER = """
export const auth = { onStatus() {} };
const sessionStorage = Object.create({
  getItem(key) { return this[key] ?? null },
  setItem(key, value) { this[key] = value },
  removeItem(key) { delete this[key] },
});
Object.defineProperties(globalThis, { sessionStorage: { value: sessionStorage }, navigator: { value: {} } });
"""
USER = """
import { draftOf } from "./drafts";

const draft = draftOf("login", "room");
const sends = new Map();
for (const step of process.argv.slice(2)) {
  const [action, text] = step.split(" ");
  if (action === "type") draft.edit(draft.state.text + text);
  if (action === "replace") draft.edit(text);
  if (action === "send") draft.submit((line) => new Promise((save, fail) => sends.set(line, { save, fail })));
  if (action === "save") sends.get(text).save();
  if (action === "fail") sends.get(text).fail(new Error("disk full"));
  await new Promise(setImmediate);
}
console.log(JSON.stringify(draft.state));
"""


@pytest.fixture(scope="module")
def field_after(tmp_path_factory):
    """A function that takes steps, separated by commas, and returns the state of the field."""
    folder = tmp_path_factory.mktemp("drafts")
    shutil.copy(PACKAGE.parents[1] / "examples/rooms/app/src/drafts.ts", folder)
    (folder / "notices.js").write_text("export function addNotice() {}")
    (folder / "auth.js").write_text(BROWSER)
    (folder / "user.js").write_text(USER)

    def run(*command):
        return subprocess.check_output(command, cwd=folder, timeout=TIMEOUT_S)

    run(built() / "node_modules/.bin/esbuild", "user.js", "--bundle", "--format=esm", "--outfile=user.mjs")
    return lambda steps: json.loads(run("node", "user.mjs", *steps.split(", ")))


@pytest.mark.parametrize(
    ("steps", "text"),
    [
        ("type two, send, fail one, fail two", "one two"),
        ("type two, send, fail two, fail one", "one two"),
        ("type two, send, type three, fail one, save two", "one three"),
        ("type two, send, fail one, type three, send, save two, save three", "one"),
        ("replace two, send, replace three, fail one, fail two", "one two three"),
    ],
)
def test_failed_lines_return_to_the_field_in_the_order_of_typing(field_after, steps, text):
    assert field_after(f"type one, send, {steps}") == {"text": text, "error": "disk full", "isSending": False}


def test_a_failed_line_keeps_its_place_while_a_later_one_is_being_sent(field_after):
    state = field_after("type one, send, type two, send, fail one")
    assert state == {"text": "onetwo", "error": "disk full", "isSending": True}
