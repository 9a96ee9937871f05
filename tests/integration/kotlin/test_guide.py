"""The guide to Android: its code compiles, and its commands work."""

import re
import shlex
import shutil
import textwrap
import zipfile
from collections import Counter
from contextlib import closing
from fnmatch import fnmatch
from xml.etree import ElementTree

import pytest

from benchmarks.rig import jvm
from tests.docs.pages import Step, Terminal
from tests.integration.kotlin.android_example import EXAMPLE, GUIDE, PROGRAM, blocks, classes, command
from tests.support import android_api
from tests.support.kotlin import built, need_tools

INSTALL, RUN = (code for _, code in blocks("sh"))
OUTPUT = blocks("text")[0][1].splitlines()
HANDLED_BY_ANDROID = r"META-INF/(MANIFEST\.MF|LICENSE|NOTICE|services/.*)|.*(/|module-info\.class|\.kotlin_module)"
"""The files that the Android Gradle plugin drops or merges by default."""


@pytest.mark.quick
def test_the_excerpts_are_the_examples():
    excerpts = [(name, code) for name, code in blocks("kotlin") if name != PROGRAM]
    assert len(excerpts) == GUIDE.count("```kotlin") - 1
    for name, code in excerpts:
        [source] = (EXAMPLE / "src").rglob(name)
        assert any(textwrap.indent(code, " " * depth) in source.read_text() for depth in (0, 4, 8)), code


@pytest.mark.quick
def test_the_versions_are_the_agents():
    agent = (jvm.PROJECT / "pom.xml").read_text()
    texts = GUIDE + (EXAMPLE / "pom.xml").read_text() + (jvm.PROJECT / "README.md").read_text()
    for ours, theirs in [
        ("roamcast-agent", "roamcast-agent"),
        ("kotlin-maven-plugin", "<kotlin.version"),
        ("coroutines-android", "coroutines-core-jvm"),
    ]:
        version = r"(?::|>|</artifactId>\s*<version>)([\d.]+)"
        assert set(re.findall(ours + version, texts)) == {re.search(theirs + version, agent)[1]}


def test_the_example_uses_only_the_public_api_of_android_8():
    assert android_api.findings([classes()], built().runtime) == []


def test_the_manifest_names_the_examples_classes():
    manifest = ElementTree.parse(EXAMPLE / "src/main/AndroidManifest.xml")
    for tag in ("application", "activity", "service"):
        name = manifest.find(f".//{tag}").get("{http://schemas.android.com/apk/res/android}name")
        assert (classes() / f"{name.replace('.', '/')}.class").exists()


def test_no_two_libraries_ship_the_same_file():
    names = Counter()
    for path in built().runtime:
        with zipfile.ZipFile(path) as jar:
            names.update(name for name in jar.namelist() if not re.fullmatch(HANDLED_BY_ANDROID, name))
    assert [name for name, count in names.items() if count > 1] == []
    [excluded] = re.findall(r'excludes \+= "(.*)"', GUIDE)
    assert {fnmatch(name, excluded) for name in names if "OSGI-INF" in name} == {True}


def test_the_first_program_exchanges_messages_and_exits(tmp_path):
    script = RUN[: RUN.index("mvn ")] + shlex.join(command("MainKt"))
    with closing(Terminal(tmp_path)) as terminal:
        terminal.perform(Step("sh", script, output=OUTPUT))


@pytest.mark.long
def test_fresh_projects_run_with_the_installed_jar(tmp_path, monkeypatch):
    """This installs into the user's Maven repository, as the guide does, but from a copy of the checkout."""
    need_tools()
    monkeypatch.setenv("MAVEN_OPTS", " ".join([*jvm.SHORT_LIVED, "-Dkotlin.compiler.daemon=false"]), prepend=" ")
    checkout, project = tmp_path / "checkout", tmp_path / "first"
    for folder in (jvm.PROJECT, EXAMPLE, jvm.ROOT / "benchmarks", jvm.ROOT / "tests"):  # dev.py imports the last two
        shutil.copytree(folder, checkout / folder.relative_to(jvm.ROOT), ignore=shutil.ignore_patterns("target"))
    for name in ("dev.py", "LICENSE"):
        shutil.copy(jvm.ROOT / name, checkout)
    jvm.run(shlex.split(INSTALL), checkout)

    (project / PROGRAM).parent.mkdir(parents=True)
    for name in (PROGRAM, "pom.xml"):
        (project / name).write_text(dict(blocks("kotlin") + blocks("xml"))[name])
    with closing(Terminal(project)) as terminal:
        lines = [f"...{line}" for line in OUTPUT]  # Maven may print colour codes first
        terminal.perform(Step("sh", RUN, output=lines, timeout_s=jvm.TIMEOUT_S))

    [console] = re.findall(r"mvn .*", (EXAMPLE / "README.md").read_text())
    assert "Commands: show" in jvm.run(shlex.split(console), checkout)
