"""The Kotlin agent as an app ships it: shrunk by R8, or beside other versions of its libraries."""

import re
import shlex
import shutil
import sys

import pytest

from roamcast.mss_station.testing import LocalGroup
from tests.conformance.host import Refusal
from tests.conformance.processes import Command
from tests.conformance.scene import Scene
from tests.support import android_api, jvm
from tests.support.kotlin import built, junit

pytestmark = pytest.mark.long
ADAPTER = "roamcast.conformance.AdapterKt"
APP_RULES = f"""
-keep class {ADAPTER} {{ public static void main(java.lang.String[]); }}
-keepclassmembers enum * {{ public static **[] values(); }}  # from Android's default rules
-allowaccessmodification
-dontwarn android.**  # the JDK stands in for the platform
"""
NEWER_LIBRARIES = ("com.squareup.okhttp3:okhttp-jvm:5.5.1", "org.jetbrains.kotlinx:kotlinx-coroutines-core-jvm:1.11.0")
OLD_BOUNCY_CASTLE = "org.bouncycastle:bcprov-jdk15on:1.56"
"""This version has the agent's ciphers, but no X25519."""


def assert_delivers(class_path, route, tmp_path):
    adapter = shlex.join(jvm.java(class_path, ADAPTER, route))
    options = ["-q", "-x", f"--basetemp={tmp_path / 'run'}", f"--agent={adapter}"]
    outcome = jvm.run([sys.executable, "-m", "pytest", "tests/conformance/test_delivery.py", *options]).splitlines()[-1]
    assert re.match(r"\d+ passed, 1 skipped" if route == "direct" else r"\d+ passed in", outcome)  # one needs a relay


@pytest.fixture(scope="module")
def shrunk(tmp_path_factory):
    """The conformance adapter with all libraries. No rule keeps anything of the agent, except those in its JAR."""
    build, folder = built(), tmp_path_factory.mktemp("shrunk")
    shutil.copytree(build.test_classes / "roamcast/conformance", folder / "app/roamcast/conformance")
    [json] = [jar for jar in build.test_dependencies if jar.name.startswith("json-")]
    archive = jvm.shrink("shrunk-adapter", [folder / "app", *build.runtime], APP_RULES, [json])
    return [archive, json], archive.with_name("mapping.txt").read_text()


@pytest.mark.parametrize("route", ["direct", "relay"])
def test_the_shrunk_agent_delivers(shrunk, route, tmp_path):
    assert_delivers(shrunk[0], route, tmp_path)


def test_r8_applies_the_rules_in_the_jar(shrunk):
    kept, renamed = (f"\nroamcast.{name} -> roamcast.{name}:" for name in ("agent.StateWriteException", "core.Core"))
    assert kept in shrunk[1] and renamed not in shrunk[1]


def test_the_agent_cannot_reach_the_parts_of_its_libraries_that_android_lacks(shrunk):
    app, json = shrunk[0]
    assert not [line for line in android_api.findings([app], [json]) if re.search("javax.naming|databind", line)]
    assert "bouncycastle.jce.provider" not in shrunk[1] and "bouncycastle.x509" not in shrunk[1]


@pytest.fixture(scope="module")
def upgraded():
    """The class path of the tests, with OkHttp 5 and newer coroutines."""
    rest = [each for each in built().tests if not each.name.startswith(("okhttp", "okio", "kotlinx-coroutines"))]
    return [*rest, *jvm.resolve(*NEWER_LIBRARIES)]


def test_an_app_may_upgrade_okhttp_and_coroutines(upgraded, tmp_path):
    assert_delivers(upgraded, "relay", tmp_path)


def test_addresses_race_and_no_hook_crashes_a_thread_with_okhttp_5(upgraded):
    junit("--select-class=roamcast.link.RelayLinkTest", tests=upgraded)


def test_an_app_may_have_an_old_bouncy_castle(tmp_path):
    assert_delivers([*jvm.resolve(OLD_BOUNCY_CASTLE), *built().tests], "direct", tmp_path)


def test_a_pinned_jackson_works_or_is_named(tmp_path):
    def attach_with(version):
        jackson = jvm.resolve(f"com.fasterxml.jackson.dataformat:jackson-dataformat-cbor:{version}")
        rest = [each for each in built().tests if not each.name.startswith("jackson")]
        (home := tmp_path / version).mkdir()
        with Scene(group, Command(*jvm.java([*rest, *jackson], ADAPTER, "direct")), home) as scene:
            return scene.host().station

    with LocalGroup() as group:
        assert attach_with("2.20.0") == "s1"
        with pytest.raises(Refusal, match=r"2\.20 or newer"):
            attach_with("2.19.2")
