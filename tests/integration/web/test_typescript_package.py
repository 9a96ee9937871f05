"""The TypeScript agent's own checks, and its package as an application installs it. See also tests/conformance."""

import gzip
import json
import re
import shutil
import subprocess
from contextlib import closing

import pytest

from roamcast.mss_station.testing import LocalGroup
from tests.conformance.tabs import Browser
from tests.support.waiting import TIMEOUT_S
from tests.typescript import PACKAGE, built, npm

BUNDLE_BYTES_MAX = 86_000
IN_NODE = """
import { readFileSync } from "node:fs";
import { open } from "roamcast/node";

const agent = await open(readFileSync(process.argv[2], "utf8"), { state: "state" });
await agent.broadcast("hello, 雪");
for await (const event of agent.drain({ timeout: 100 })) {
  console.log(event.text);
  await event.ack();
}
await agent.close();
"""
IN_A_PAGE = """
import { type Agent, open } from "roamcast/browser";

const credential = await (await fetch("credential")).text();
const first: Agent = await open(credential, { suspended: true });
await first.send("bob", "queued");
document.dispatchEvent(new Event("freeze"));
const second = await open(credential);
await second.send("bob", await first.send("bob", "too late").then(String, (error) => error.code));
"""
REQUIRING = """
const assert = require("node:assert");
const [{ RoamcastError }, ...entries] = ["", "/browser", "/node", "/react-native"].map((e) => require(`roamcast${e}`));
for (const { open } of entries) assert.rejects(open("?", { state: "unused", database: {} }), RoamcastError);
console.log(Object.keys(require.cache).filter((path) => !/node_modules.(ws|roamcast.dist.cjs)/.test(path)));
"""
IN_JEST = """
test.each(["roamcast/browser", "roamcast/react-native"])("%s works", (entry) => {
  expect(require(entry).generateKeys().publicKey).toHaveLength(40);
  const client = require(entry).createClient({ user: "雪".repeat(99), enrol() {}, openDatabase() {}, appState });
  expect(client.status.state).toBe("starting");
  expect(require("roamcast/react").useStatus).toBeDefined();
});
test("a state is read again", async () => {
  const credential = require("node:fs").readFileSync("demo/ada.toml", "utf8");
  for (const outbox of [0, 1]) {
    const agent = await require("roamcast/node").open(credential, { state: `${__filename}.state`, suspended: true });
    expect(agent.status.outbox).toBe(outbox);
    await agent.send("bob", "雪");
    await agent.close();
  }
});
const appState = { currentState: "active", addEventListener: () => ({ remove() {} }) };
"""


@pytest.fixture(scope="module")
def group():
    built()
    with LocalGroup(1, relay=True) as group:
        yield group


@pytest.fixture(scope="module")
def application(tmp_path_factory):
    """Return a new project that has installed the packed agent."""
    package, folder = built(), tmp_path_factory.mktemp("application")
    # Other tests are reading `dist`, so it must not be built again.
    npm("pack", "--ignore-scripts", "--pack-destination", folder, cwd=package)
    (folder / "package.json").write_text(json.dumps({"private": True, "type": "module"}))
    npm("install", "--prefer-offline", "--no-audit", *folder.glob("*.tgz"), cwd=folder)
    return folder


def run(*command, cwd):
    done = subprocess.run(command, cwd=cwd, capture_output=True, encoding="utf-8", timeout=300, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


def test_types_lint_and_format():
    npm("run", "check", cwd=built())


def test_unit_and_fuzz_tests():
    assert " fail 0" in npm("test", cwd=built())


def test_the_bundle_stays_small():
    bundle = (built() / "dist/roamcast.min.js").read_bytes()
    assert len(gzip.compress(bundle, compresslevel=9)) <= BUNDLE_BYTES_MAX


def test_the_lock_file_names_no_registry():
    assert '"resolved"' not in (built() / "package-lock.json").read_text()


def test_the_package_works_in_node_and_lets_the_process_end(application, group):
    (application / "main.js").write_text(IN_NODE, encoding="utf-8")
    assert "hello, 雪\n" in run("node", "main.js", group.credential("ada"), cwd=application)


def test_require_loads_no_es_module_and_the_entry_points_share_their_classes(application):
    """Jest cannot require an ES module, even where Node can."""
    assert run("node", "--no-require-module", "--input-type=commonjs", "-e", REQUIRING, cwd=application) == "[]\n"


def test_the_package_has_its_licences_and_does_not_install_react(application):
    installed = application / "node_modules/roamcast"
    assert (installed / "LICENSE").read_text() == (PACKAGE.parents[1] / "LICENSE").read_text()
    assert "@noble/curves" in (installed / "dist/THIRD-PARTY-LICENSES.txt").read_text()
    assert not installed.with_name("react").exists()


@pytest.mark.long
def test_jest_runs_the_test_in_the_manual_and_loads_the_package_under_jsdom(application, tmp_path):
    guide = (PACKAGE.parents[1] / "docs/applications/testing.md").read_text()
    [code] = re.findall(r"```js.*?\n(.*?)```", guide, re.DOTALL)
    (tmp_path / "mail.test.js").write_text(code)
    # Projects often add Node's codecs to jsdom, because other libraries need them.
    with_codecs = 'for (const name of ["TextEncoder", "TextDecoder"]) globalThis[name] = require("node:util")[name];'
    for index, (name, setup) in enumerate([("node", ""), ("jsdom", ""), ("jsdom", with_codecs)]):
        text = f"/** @jest-environment {name} */\n{setup}{IN_JEST}"
        (tmp_path / f"{index}.test.js").write_text(text, encoding="utf-8")
    (tmp_path / "package.json").write_text("{}")
    packages = ["jest@30", "jest-environment-jsdom@30", "react", *application.glob("*.tgz")]
    npm("install", "--prefer-offline", "--no-audit", "--ignore-scripts", *packages, cwd=tmp_path)
    (tmp_path / "demo").mkdir()
    with LocalGroup(1, relay=True) as group:
        for name in ("ada", "bob"):
            shutil.copy(group.credential(name), tmp_path / f"demo/{name}.toml")
        assert "10 passed" in run("node_modules/.bin/jest", "--runInBand", "--no-cache", cwd=tmp_path)


def test_the_package_works_in_a_vite_project_and_a_frozen_page_hands_its_state_over(application, group, tmp_path):
    tools = built() / "node_modules/.bin"
    (application / "page.ts").write_text(IN_A_PAGE)
    (application / "index.html").write_text('<script type="module" src="/page.ts"></script>')
    run(tools / "tsc", "--noEmit", "--strict", "--module", "preserve", "--target", "es2022", "page.ts", cwd=application)
    assert "externalized" not in run(tools / "vite", "build", cwd=application)  # its warning about Node's modules
    [script] = application.glob("dist/assets/*.js")
    files = {
        "": application / "dist/index.html",
        f"assets/{script.name}": script,
        "credential": group.credential("eve"),
    }
    bob = group.agent("bob")
    with closing(Browser(tmp_path / "profile", files)) as browser:
        errors = []
        browser.start(tmp_path / "page", errors.append)
        texts = [getattr(bob.receive(TIMEOUT_S), "text", None) for _ in range(2)]
        assert (texts, errors) == (["queued", "closed"], [])
