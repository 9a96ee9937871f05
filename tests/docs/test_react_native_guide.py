"""The TypeScript in the guide to React Native agrees with the package's types."""

import re
from pathlib import Path

from tests.support.tools import run_tool
from tests.typescript import built

GUIDE = Path(__file__).resolve().parents[2] / "docs/applications/react-native.md"
PHONE_PACKAGES = """
declare module "react-native-get-random-values";
declare module "expo-sqlite" {
  type Value = string | number | null | boolean | Uint8Array;
  export function openDatabaseAsync(name: string): Promise<{ getAllAsync<T>(sql: string, all: Value[]): Promise<T[]> }>;
}
declare module "react-native" {
  type State = "active" | "background" | "inactive";
  export const AppState: { addEventListener(type: "change", listener: (state: State) => void): void };
}
"""
"""The parts that the guide uses. The packages themselves are too large to install for this."""


def test_the_code_has_no_type_errors(tmp_path):
    package, blocks = built(), re.findall(r"```ts\n(.*?)```", GUIDE.read_text(), re.DOTALL)
    assert blocks
    for number, code in enumerate(blocks):
        (tmp_path / f"block{number}.mts").write_text(code)
    (tmp_path / "phone.d.ts").write_text(PHONE_PACKAGES)
    files = sorted(tmp_path.iterdir())
    (tmp_path / "node_modules").mkdir()
    (tmp_path / "node_modules/roamcast").symlink_to(package)
    options = ["--strict", "--noEmit", "--skipLibCheck", "--module", "nodenext", "--target", "es2022"]
    assert run_tool("node", package / "node_modules/.bin/tsc", *options, *files, cwd=tmp_path) == (0, "")
