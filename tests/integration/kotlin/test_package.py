"""The Kotlin agent's own checks, and its JAR as Android's build tools see it. See also tests/conformance."""

import configparser
import re
import zipfile
from xml.etree import ElementTree

import pytest

from tests.support import android_api, jvm
from tests.support.kotlin import built, junit, ktlint, need_tools

JAVA_8 = 52
LOADS_BY_NAME = rb"forName|loadClass|ServiceLoader|getResource|ResourceBundle"
NOT_RUN_ON_ANDROID = (
    # OkHttp loads these only if it finds the platform or the TLS provider.
    r"okhttp3/internal/platform/(BouncyCastle|Conscrypt|Jdk9|OpenJSSE)Platform",
    r"okhttp3/internal/platform/android/(Android10|BouncyCastle|Conscrypt)SocketAdapter",
    # kotlinx.serialization loads this only if it finds java.lang.ClassValue.
    r"kotlinx/serialization/internal/ClassValueReferences",
    # These need Jackson's databind. test_shrunk.py shows that the agent cannot reach them.
    r"com/fasterxml/jackson/dataformat/cbor/databind/",
)


def test_unit_tests_vectors_and_fuzzing(seed):
    junit("--select-package=roamcast", "--exclude-tag=station | long", ROAMCAST_SEED=str(seed))


@pytest.mark.long
def test_slow_unit_tests_and_more_fuzzing(seed):
    junit("--select-package=roamcast", "--exclude-tag=station", ROAMCAST_SEED=str(seed), ROAMCAST_FUZZ_ROUNDS="100000")


def test_lint_and_format():
    need_tools()
    assert "No files matched" not in ktlint()  # a finding raises


def test_the_agent_and_its_dependencies_need_only_android_8():
    found = android_api.findings(built().runtime, [])
    assert [line for line in found if not any(re.search(rf"\.jar:{each}", line) for each in NOT_RUN_ON_ANDROID)] == []
    assert any("setApplicationProtocols" in line for line in found), "the check misses a method of level 29"


def files_of_the_jar() -> dict[str, bytes]:
    with zipfile.ZipFile(built().jar) as jar:
        return {name: jar.read(name) for name in jar.namelist() if not name.endswith("/")}


def test_the_jar_is_plain_java_8_without_android():
    files = files_of_the_jar()
    classes = [content for name, content in files.items() if name.endswith(".class")]
    assert {int.from_bytes(content[6:8]) for content in classes} == {JAVA_8}
    assert not any(re.search(rb"androidx?/", content) for content in classes)
    assert {"META-INF/proguard/roamcast.pro", "META-INF/roamcast/LICENSE"} <= set(files)


def test_no_file_of_the_jar_can_clash_with_another_library():
    files = files_of_the_jar()
    assert {name for name in files if not re.fullmatch(r"roamcast/.*\.class", name)} == {
        "META-INF/MANIFEST.MF",
        "META-INF/proguard/roamcast.pro",
        "META-INF/roamcast-agent.kotlin_module",
        "META-INF/roamcast/LICENSE",
        "META-INF/roamcast/LICENSE-bouncycastle.md",
    }
    assert b"The Legion of the Bouncy Castle" in files["META-INF/roamcast/LICENSE-bouncycastle.md"]


def test_an_app_gets_bouncy_castle_only_under_the_agents_name():
    assert [path for path in built().tests if "bouncycastle" in path.parts] == []
    files = files_of_the_jar()
    assert [name for name, content in files.items() if b"org/bouncycastle" in content] == []
    copies = {name: content for name, content in files.items() if name.startswith("roamcast/shaded/bouncycastle/")}
    assert 0 < len(copies) < 500
    # The build keeps the classes that bytecode refers to, and would miss whatever is loaded by name.
    assert [name for name, content in copies.items() if re.search(LOADS_BY_NAME, content)] == []


def test_no_dependency_has_native_code():
    for path in built().runtime:
        with zipfile.ZipFile(path) as jar:
            assert not [name for name in jar.namelist() if name.endswith((".so", ".dll", ".dylib"))], path


@pytest.mark.quick
def test_the_version_is_that_of_the_release():
    (setup := configparser.ConfigParser(interpolation=None)).read(jvm.ROOT / "setup.cfg")
    assert ElementTree.parse(jvm.PROJECT / "pom.xml").findtext("{*}version") == setup["metadata"]["version"]
