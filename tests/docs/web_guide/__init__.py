"""The app of the guide to web apps, built from the guide's own code blocks."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

from tests.support.tools import run_tool
from tests.typescript import built

GUIDE = (Path(__file__).resolve().parents[3] / "docs/applications/web.md").read_text()
FILES = dict(re.findall(r'```tsx? title="(.+?)"\n(.*?)```', GUIDE, re.DOTALL))
BUNDLE = """
const common = { bundle: true, outdir: "built", jsx: "automatic", minifyWhitespace: true };
require("esbuild").build({ ...common, entryPoints: ["page.tsx", "worker.ts"] });
require("esbuild").build({ ...common, entryPoints: ["server.ts"], platform: "node" });
"""
"""This selects React's development build, without which StrictMode does nothing."""


def build(folder: Path) -> None:
    package = built()
    for name, code in FILES.items():
        (folder / name).write_text(code)
    for file in Path(__file__).parent.glob("*.ts*"):
        shutil.copy(file, folder)
    (folder / "node_modules").mkdir()
    (folder / "node_modules/roamcast").symlink_to(package)
    for module in (package / "node_modules").iterdir():
        (folder / "node_modules" / module.name).symlink_to(module)
    assert run_tool("node", "-e", BUNDLE, cwd=folder) == (0, "")
