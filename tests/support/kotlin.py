"""The Kotlin agent for tests. Without a JDK or Maven, the tests that need it are skipped.

`python -m tests.support.kotlin` builds the agent. With `--format`, it formats all Kotlin sources instead.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Sequence
from functools import cache
from pathlib import Path

from tests.support import jvm
from tests.support.tools import lacking

JDK_VERSION_MIN = 25
MAVEN_VERSION_MIN = (3, 10)
KTLINT = "com.pinterest.ktlint:ktlint-cli:1.8.0:jar:all"
JUNIT_CONSOLE = "org.junit.platform:junit-platform-console:6.1.3"
LINE_CHARS_MAX = 500


@cache
def has_tools() -> bool:
    if not all(map(shutil.which, ("java", "javac", "mvn"))):
        return False
    return _version("javac") >= (JDK_VERSION_MIN,) and _version("mvn") >= MAVEN_VERSION_MIN


def _version(program: str) -> tuple[int, ...]:
    output = subprocess.run([program, "--version"], capture_output=True, text=True).stdout
    found = re.search(r"(?:javac|Apache Maven) (\d+(?:\.\d+)*)", output)
    return tuple(map(int, found[1].split("."))) if found else ()


def need_tools() -> None:
    if not has_tools():
        tools = f"JDK {JDK_VERSION_MIN} and Maven {'.'.join(map(str, MAVEN_VERSION_MIN))}, or newer ones"
        lacking(tools, "see https://adoptium.net and https://maven.apache.org/install.html")


def built() -> jvm.Build:
    need_tools()
    return jvm.build()


def junit(*selection: str, tests: Sequence[Path] = (), **variables: str) -> str:
    """Run the Kotlin tests that options of JUnit's console select. At least one must run, and all must pass.

    `tests` replaces the usual class path. An error starts with the failed assertions. The agent's log goes to stderr.
    """
    class_path = [*(tests or built().tests), *jvm.resolve(JUNIT_CONSOLE)]
    options = ["execute", "--disable-banner", "--disable-ansi-colors", "--details=summary", *selection]
    done = subprocess.run(
        jvm.java(class_path, "org.junit.platform.console.ConsoleLauncher", *options),
        cwd=jvm.PROJECT,
        env=os.environ | variables,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        encoding="utf-8",
        errors="replace",
        timeout=jvm.TIMEOUT_S,
    )
    sys.stderr.write(done.stderr)
    if done.returncode or not re.search(r" [1-9]\d* tests successful", done.stdout):
        raise AssertionError(_failures(done.stdout) or f"JUnit exited with {done.returncode}:\n{done.stdout}")
    return done.stdout


def _failures(output: str) -> str:
    """Return the failures in JUnit's summary with their lines shortened, and only the frames of our own code."""
    summary = re.search(r"^Failures \(\d+\):\n(.*?)(?:^Test run finished|\Z)", output, re.MULTILINE | re.DOTALL)
    noise = re.compile(r"\s+(MethodSource |\[\.\.\.\]|(?!roamcast\.)[\w.$/<>@-]+\([^()]*\)$)")
    lines = summary[1].splitlines() if summary else []
    return "\n".join(line[:LINE_CHARS_MAX] for line in lines if not noise.match(line)).strip()


def ktlint(*options: str) -> str:
    folders = ("benchmarks", "examples/android", "mh_agent/kotlin", "tests")
    found = [file for folder in folders for end in ("kt", "kts") for file in (jvm.ROOT / folder).rglob(f"*.{end}")]
    sources = [file for file in found if "build" not in file.relative_to(jvm.ROOT).parts]
    return jvm.run(["java", *jvm.SHORT_LIVED, "-jar", jvm.resolve(KTLINT)[0], "--relative", *options, *sources])


if __name__ == "__main__":
    if "--format" in sys.argv:
        ktlint("--format")
    elif has_tools():
        jvm.build()
