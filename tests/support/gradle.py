"""Gradle with Android's plugin, on a machine without the Android SDK.

The SDK is in no package registry. The plugin fetches R8 and aapt2 by itself, so it lacks only the platform's classes,
which Robolectric publishes. They include hidden APIs, which `android_api.py` finds.
"""

from __future__ import annotations

import os
import re
import shutil
import zipfile
from pathlib import Path

from tests.support import jvm
from tests.support.kotlin import need_tools
from tests.support.tools import lacking

ANDROID_ALL = "org.robolectric:android-all:16-robolectric-13921718-2"
"""The classes of Android 16, which is the example's `compileSdk`."""
ASM = "org.ow2.asm:asm-tree:9.11.1"
STUBS = Path(__file__).with_name("AndroidStubs.java")
API_LEVEL = 36
BUILD_TOOLS = "36.0.0"
UNUSED_TOOLS = (
    "aapt",
    "aapt2",
    "aidl",
    "dexdump",
    "split-select",
    "zipalign",
    "llvm-rs-cc",
    "bcc_compat",
    "lld",
    "lld-bin/lld",
    "arm-linux-androideabi-ld",
    "aarch64-linux-android-ld",
    "i686-linux-android-ld",
    "x86_64-linux-android-ld",
    "mipsel-linux-android-ld",
    "renderscript/include/.keep",
    "renderscript/clang-include/.keep",
)
"""The plugin checks that these build tools exist, but runs none of them."""
INSTALL_AGENT = ["python3", "dev.py", "kotlin"]
WRAPPER = jvm.ROOT / "examples/android/gradle/wrapper/gradle-wrapper.properties"
VERSION = re.findall(r"gradle-([\d.]+)-bin", WRAPPER.read_text())[0]


def run(project: Path, *arguments: str) -> str:
    """Run Gradle in a project, with the agent as its only artifact in `mavenLocal()`. See `jvm.run`."""
    need_tools()
    [memory] = re.findall(r"org\.gradle\.jvmargs=(.*)", (project / "gradle.properties").read_text())
    options = [
        "--no-daemon",
        "--console=plain",
        f"-Dmaven.repo.local={_repository()}",
        f"-Dorg.gradle.jvmargs={memory} {' '.join(jvm.SHORT_LIVED)}",
        "-Pkotlin.compiler.execution.strategy=in-process",
        "-Pandroid.builder.sdkDownload=false",
    ]
    homes = {"JAVA_HOME": jvm.java_home(), "ANDROID_HOME": _sdk(), "ANDROID_USER_HOME": project / ".android"}
    homes["ANDROID_SDK_ROOT"] = homes["ANDROID_HOME"]
    return jvm.run([_gradle(), *options, *arguments], project, **{name: str(path) for name, path in homes.items()})


def install_agent(checkout: Path) -> Path:
    """Install the agent as the guide does, but from a new copy of the checkout. Return its group's folder in Maven."""
    need_tools()
    for source in (jvm.PROJECT, jvm.ROOT / "examples/support", jvm.ROOT / "tests"):  # dev.py imports the last two
        shutil.copytree(source, checkout / source.relative_to(jvm.ROOT), ignore=shutil.ignore_patterns("target"))
    for name in ("dev.py", "LICENSE"):
        shutil.copy(jvm.ROOT / name, checkout)
    output = jvm.run(INSTALL_AGENT, checkout, MAVEN_OPTS=" ".join([*jvm.SHORT_LIVED, os.environ.get("MAVEN_OPTS", "")]))
    return Path(re.findall(r"Installing .* to (.*/roamcast)/roamcast-agent/", output)[0])


def _gradle() -> Path | str:
    """Return the version of Gradle that the example's wrapper names, or else the one on the path."""

    def install(folder: Path) -> None:
        jvm.run(["micromamba", "create", "-qy", "-p", folder / "env", "-c", "conda-forge", "--no-deps", package])

    package = f"gradle={VERSION}"
    if shutil.which("micromamba"):
        return jvm.made_from("gradle", [package], install) / "env/bin/gradle"
    return shutil.which("gradle") or lacking(f"Gradle {VERSION}", "install it, or micromamba, which then fetches it")


def _repository() -> Path:
    def make(folder: Path) -> None:
        shutil.copytree(install_agent(folder / "checkout"), folder / "roamcast")
        shutil.rmtree(folder / "checkout")

    return jvm.made_from("installed", [jvm.PROJECT / "pom.xml", jvm.PROJECT / "src/main"], make)


def _sdk() -> Path:
    def make(folder: Path) -> None:
        platform, tools = folder / f"platforms/android-{API_LEVEL}", folder / "build-tools" / BUILD_TOOLS
        platform.mkdir(parents=True)
        jvm.run(jvm.java(jvm.resolve(ASM), str(STUBS), jvm.resolve(ANDROID_ALL)[0], platform / "android.jar"))
        (platform / "build.prop").write_text(f"ro.build.version.sdk={API_LEVEL}\n")
        (platform / "source.properties").write_text(f"Pkg.Revision=1\nAndroidVersion.ApiLevel={API_LEVEL}\n")
        for name in UNUSED_TOOLS:
            (tools / name).parent.mkdir(parents=True, exist_ok=True)
            (tools / name).touch()
        zipfile.ZipFile(tools / "core-lambda-stubs.jar", "w").close()
        (tools / "source.properties").write_text(f"Pkg.Revision={BUILD_TOOLS}\n")

    return jvm.made_from("android-sdk", [ANDROID_ALL, BUILD_TOOLS, STUBS], make)
