"""The guide to Android: its first program runs, and its other listings are excerpts of the example."""

import re
import shlex
import textwrap
from contextlib import closing

import pytest

from tests.docs.pages import Step, Terminal
from tests.integration.kotlin.android_example import (
    EXAMPLE,
    FIRST_PROGRAM,
    GUIDE,
    blocks,
    classes,
    command,
    save_first_program,
)
from tests.support import android_api, gradle, jvm
from tests.support.kotlin import built

LANGUAGES = "(?:kotlin|kts|properties|xml)"
INSTALL, RUN = (code for _, code in blocks("sh"))
OUTPUT = blocks("text")[0][1].splitlines()


@pytest.mark.quick
def test_every_listing_names_its_file():
    """The tests find a listing by its path, and so would miss one that has none."""
    titles = [title for title, _ in blocks(LANGUAGES)]
    assert all(titles) and len(titles) == len(re.findall(f"```{LANGUAGES}", GUIDE))
    assert [titles.count(title) for title in FIRST_PROGRAM] == [1, 1] and len(titles) > len(FIRST_PROGRAM)


@pytest.mark.quick
def test_each_excerpt_occurs_in_its_file_of_the_example():
    for title, code in blocks(LANGUAGES):
        if title not in FIRST_PROGRAM:
            source = "\n" + (EXAMPLE / title).read_text()
            indented = ["\n" + textwrap.indent(code, "    " * depth) for depth in range(3)]
            assert any(each in source for each in indented), f"{title} lacks:\n{code}"


@pytest.mark.quick
def test_the_versions_are_the_agents():
    agent = (jvm.PROJECT / "pom.xml").read_text()
    files = [EXAMPLE / "build.gradle.kts", EXAMPLE / "app/build.gradle.kts", jvm.PROJECT / "README.md"]
    texts = GUIDE + "".join(file.read_text() for file in files)
    for ours, theirs in [
        ("roamcast-agent", "roamcast-agent"),
        ("kotlin-maven-plugin", "<kotlin.version"),
        ("coroutines-android", "coroutines-core-jvm"),
        ("okhttp", "okhttp"),
    ]:
        version = r"(?::|>|</artifactId>\s*<version>)([\d.]+)"
        assert set(re.findall(ours + version, texts)) == {re.search(theirs + version, agent)[1]}
    assert len(set(re.findall(r'application"\) version "(.*?)"', texts))) == 1


@pytest.mark.long
def test_the_example_compiles_and_needs_only_the_public_api_of_android_8():
    """The one newer method is behind a check of the API level, which test_robolectric.py runs at level 26."""
    found = android_api.findings([classes()], built().runtime)
    assert [re.findall(r"(\w+)\(", line) for line in found] == [["setExpedited"]], found


def test_the_first_program_exchanges_messages_and_exits(tmp_path):
    script = RUN[: RUN.index("mvn ")] + shlex.join(command("MainKt"))
    with closing(Terminal(tmp_path)) as terminal:
        terminal.perform(Step("sh", script, output=OUTPUT))


@pytest.mark.long
def test_a_fresh_project_runs_with_the_installed_jar(tmp_path, monkeypatch):
    assert shlex.split(INSTALL) == gradle.INSTALL_AGENT
    gradle.install_agent(tmp_path / "checkout")
    monkeypatch.setenv("MAVEN_OPTS", " ".join([*jvm.SHORT_LIVED, "-Dkotlin.compiler.daemon=false"]), prepend=" ")
    with closing(Terminal(save_first_program(tmp_path / "first"))) as terminal:
        lines = [f"...{line}" for line in OUTPUT]  # Maven may print colour codes first
        terminal.perform(Step("sh", RUN, output=lines, timeout_s=jvm.TIMEOUT_S))
