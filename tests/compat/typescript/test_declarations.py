"""Every entry point, export, member, option and argument of the released TypeScript package still exists."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path

import pytest

from tests.compat.typescript.package import unpack_package
from tests.support.tools import run_tool
from tests.typescript import built

OPTIONS = "--noEmit --strict --skipLibCheck --noErrorTruncation --target es2022 --module nodenext --types node"
SUPPLIED = ("Options", "Platform", "Socket", "Store", "Database", "Body")
"""The ends of the names of types whose values the application supplies."""


def exported_types(declarations: Path) -> list[str]:
    text = declarations.read_text()
    names = re.findall(r"(?:export interface|\btype) (\w+)", text)
    names += re.findall(r"\w+", " ".join(re.findall(r"export type \{(.*?)\}", text, re.DOTALL)))
    for module in re.findall(r'export \* from "(.*)\.js"', text):
        names += exported_types(declarations.parent / f"{module}.d.ts")
    return names


def _check(old: str, new: str, name: str) -> str:
    """Return a statement whose error lists the breaks. The template literal makes the compiler spell them out."""
    return f'none<`changed: ${{Breaks<{old}, {new}, "{name}", {json.dumps(name.endswith(SUPPLIED))}>}}`>();'


def breaking_changes(current: Path, home: Path) -> str:
    """Return the errors of a program that compares the two packages, as an application imports them."""
    released = unpack_package(home / "node_modules/released")
    manifest = json.loads((released / "package.json").read_text()) | {"name": "released"}
    (released / "package.json").write_text(json.dumps(manifest))  # tsc merges packages of one name and version
    (home / "node_modules/current").symlink_to(current)
    (home / "node_modules/@types").symlink_to(built() / "node_modules/@types")
    shutil.copy(Path(__file__).with_name("breaks.ts"), home / "breaks.mts")
    lines = ['import type { Breaks } from "./breaks.mjs";', "declare function none<Paths extends never>(): void;"]
    for n, (entry, target) in enumerate(manifest["exports"].items()):
        lines += [f'import * as {package}{n} from "{package}{entry[1:]}";' for package in ("released", "current")]
        lines.append(_check(f"typeof released{n}", f"typeof current{n}", "roamcast"))
        module = target.get("types", target["default"]) if isinstance(target, dict) else target
        declarations = module.replace(".js", ".d.ts")
        for name in exported_types(released / declarations):
            lines.append(_check(f"released{n}.{name}", f"current{n}.{name}", name))
    (home / "check.mts").write_text("\n".join(lines))
    code, errors = run_tool("node", built() / "node_modules/.bin/tsc", *OPTIONS.split(), "check.mts", cwd=home)
    assert bool(code) == bool(errors), errors
    return "\n".join(sorted({line.split("): ", 1)[-1] for line in errors.splitlines() if not line.startswith(" ")}))


def test_the_declarations(tmp_path: Path) -> None:
    """Two breaks are intended: the hooks take a whole `Client` of this release, and `acknowledge` lacks "auto"."""
    errors = breaking_changes(built(), tmp_path)
    of_hooks = r'"changed: roamcast\.use\w+\.arguments\.0\S* requires (\w+)"'
    added = {"catchingUp", "discarded", "dismiss", "onBatch", "onUnsent", "subscriptions", "unsent"}
    added |= {"dataKey", "lapsed", "retryRenewal", "signInRequired"}
    added |= {"discard", "finishSignOut", "outboxes", "pending"}
    assert set(re.findall(of_hooks, errors)) == added
    # `status.client` has the new member too. No choice of that union then matches, so another one's fields are listed.
    of_auth = r'"changed: roamcast\.useAuth\.arguments\.0\.status\.(\w+)"'
    assert set(re.findall(of_auth, errors)) == {"client", "login", "state"}
    of_auto = r'"changed: (\w+Options|roamcast\.open\w*\.arguments\.\d)\.acknowledge"'
    others = re.sub(rf"({of_hooks}|{of_auth}|{of_auto})( \| )?", "", errors).splitlines()
    assert set(others) == {"error TS2344: Type '' does not satisfy the constraint 'never'."}, others


def errors_after(edits: list[tuple[str, str, str]], home: Path) -> str:
    changed = unpack_package(home / "changed")
    for module, old, new in edits:
        path = changed / f"dist/{module}.d.ts"
        assert old in path.read_text()
        path.write_text(path.read_text().replace(old, new))
    return breaking_changes(changed, home)


@pytest.mark.long
def test_additions_pass(tmp_path: Path) -> None:
    edits = [
        ("agent/agent", "move(station: string", "added(): void; move(station: string, wait?: boolean"),
        ("agent/open", "pingIdle?", "added?: number; pingIdle?"),
        ("agent/events", "AgentEvent =", 'AgentEvent = { type: "added" } |'),
        ("agent/events", "readonly own", "readonly added: number; readonly own"),
        ("errors", '"closed"', '"closed" | "added"'),
    ]
    errors = errors_after(edits, tmp_path)
    assert not errors, errors


def test_removals_and_new_duties_fail(tmp_path: Path) -> None:
    edits = {
        "Agent.rejoin": ("agent/agent", "rejoin(", "other("),
        "Agent.move.arguments requires 1": ("agent/agent", "move(station: string", "move(station: string, wait: 1"),
        "AgentOptions.pingIdle": ("agent/open", "pingIdle?", "other?"),
        "AgentOptions.suspended": ("agent/open", "suspended?: boolean | undefined", "suspended: boolean"),
        "Message.own": ("agent/events", "own: boolean", "own: number"),
        "Presence.host may be absent": ("agent/events", "readonly host:", "readonly host?:"),
        "Store requires added": ("agent/platform", "load()", "added(): void; load()"),
        "changed: ErrorCode": ("errors", '"closed"', '"other"'),
        "roamcast.generateKeys": ("index", "{ generateKeys }", "{}"),
        "'MessageId'": ("index", "MessageId, ", ""),
    }
    errors = errors_after(list(edits.values()), tmp_path)
    assert [finding for finding in edits if finding not in errors] == [], errors
