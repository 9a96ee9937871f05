"""Build the Kotlin agent and programs that use it, for tests and benchmarks. This needs a JDK and Maven."""

from __future__ import annotations

import fcntl
import hashlib
import os
import re
import shutil
import subprocess
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from xml.etree import ElementTree

from examples.support.commands import CommandFailed

ROOT = Path(__file__).resolve().parents[2]
PROJECT = ROOT / "mh_agent/kotlin"
OUTPUT = ROOT / "build/kotlin"
SHORT_LIVED = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:ReservedCodeCacheSize=240m")
"""Options for a JVM that ends before its optimising compiler would pay off."""
TIMEOUT_S = 1500
BUILD_CLASS_PATH = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:build-classpath"
R8 = "com.android.tools:r8:9.6.3"
POM = """<project>
<modelVersion>4.0.0</modelVersion><groupId>roamcast</groupId><artifactId>tools</artifactId><version>0</version>
<repositories>
<repository><id>central</id><url>https://repo.maven.apache.org/maven2</url></repository>{repositories}
</repositories>
<dependencies>{dependencies}</dependencies>
</project>"""
GOOGLE = "<repository><id>google</id><url>https://maven.google.com</url></repository>"


@dataclass(frozen=True)
class Build:
    """The agent's JAR, and the class paths around it."""

    jar: Path
    dependencies: list[Path]
    test_classes: Path
    test_dependencies: list[Path]
    shaded: list[Path]
    """The libraries of which the JAR has its own copy. Only the agent's sources and unpackaged classes need them."""

    @property
    def runtime(self) -> list[Path]:
        """The class path of an application."""
        return [self.jar, *self.dependencies]

    @property
    def tests(self) -> list[Path]:
        """The class path of the unit tests, the conformance adapter and the simulated host."""
        return [self.test_classes, *self.runtime, *self.test_dependencies]


def joined(class_path: Iterable[Path]) -> str:
    """Return a class path as `java` takes it."""
    return os.pathsep.join(map(str, class_path))


def java(class_path: Iterable[Path], main: str, *arguments: object) -> list[str]:
    """Return the command line of a short-lived program."""
    return ["java", *SHORT_LIVED, "-cp", joined(class_path), main, *map(str, arguments)]


def run(command: Sequence[object], cwd: Path = ROOT, **variables: str) -> str:
    """Return a program's output, or raise CommandFailed with its end."""
    argv = list(map(str, command))
    if shutil.which(argv[0]) is None:
        raise CommandFailed(f"{argv[0]} is missing; install Maven 3.10 and JDK 25, or newer ones")
    done = subprocess.run(
        argv,
        cwd=cwd,
        env=os.environ | variables,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        encoding="utf-8",
        errors="replace",
        timeout=TIMEOUT_S,
    )
    if done.returncode:
        raise CommandFailed(f"{argv[0]} exited with {done.returncode}:\n{done.stdout[-12_000:]}")
    return done.stdout


def maven(*arguments: object, cwd: Path = PROJECT, **variables: str) -> str:
    """Run Maven; see `run`."""
    options = " ".join([*SHORT_LIVED, os.environ.get("MAVEN_OPTS", "")])
    return run(["mvn", "--batch-mode", "--no-transfer-progress", *arguments], cwd, MAVEN_OPTS=options, **variables)


def made_from(name: str, inputs: Iterable[Path | str], make: Callable[[Path], object]) -> Path:
    """Return a folder that `make` has filled for these files, folders and texts. Other processes wait for it."""
    digest = hashlib.sha256()
    for each in inputs:
        digest.update(str(each).encode())
        for file in [] if isinstance(each, str) else filter(Path.is_file, [each, *sorted(each.rglob("*"))]):
            digest.update(bytes(file) + file.read_bytes())
    folder = OUTPUT / name
    OUTPUT.mkdir(parents=True, exist_ok=True)
    with (OUTPUT / f"{name}.digest").open("a+") as stamp:
        fcntl.flock(stamp, fcntl.LOCK_EX)
        stamp.seek(0)
        if stamp.read() != digest.hexdigest() or not folder.exists():
            stamp.truncate(0)
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            make(folder)
            stamp.write(digest.hexdigest())
    return folder


def _read_class_path(file: Path) -> list[Path]:
    return list(map(Path, file.read_text().split(os.pathsep)))


def resolve(*artifacts: str) -> list[Path]:
    """Return the files of artifacts and their dependencies. Each is `group:name:version[:type[:classifier]]`."""

    def dependency(artifact: str) -> str:
        fields = zip(("groupId", "artifactId", "version", "type", "classifier"), artifact.split(":"), strict=False)
        return "<dependency>" + "".join(f"<{tag}>{value}</{tag}>" for tag, value in fields) + "</dependency>"

    def make(folder: Path) -> None:
        (folder / "pom.xml").write_text(pom)
        maven(BUILD_CLASS_PATH, "-Dmdep.outputFile=class-path", cwd=folder)

    pom = POM.format(repositories=GOOGLE if R8 in artifacts else "", dependencies="".join(map(dependency, artifacts)))
    return _read_class_path(made_from("-".join(artifacts[0].split(":")[1:3]), [pom], make) / "class-path")


@cache
def build() -> Build:
    """Compile the agent and its tests, unless their sources are unchanged."""

    def make(folder: Path) -> None:
        shutil.rmtree(PROJECT / "target", ignore_errors=True)  # the compiler leaves the classes of deleted sources
        maven("package", "-DskipTests", BUILD_CLASS_PATH, f"-Dmdep.outputFile={folder / 'test'}")
        as_installed = ["--file", "target/installed-pom.xml", "-DincludeScope=runtime"]
        maven(BUILD_CLASS_PATH, *as_installed, f"-Dmdep.outputFile={folder / 'runtime'}")
        [jar] = PROJECT.glob("target/roamcast-agent-*.jar")
        shutil.copy(jar, folder / "roamcast-agent.jar")
        shutil.copytree(PROJECT / "target/test-classes", folder / "test-classes")

    folder = made_from("agent", [PROJECT / "pom.xml", PROJECT / "src"], make)
    runtime, test = (_read_class_path(folder / scope) for scope in ("runtime", "test"))
    shaded = [each for each in test if each.name.startswith("bcprov-")]
    only_test = [each for each in test if each not in runtime + shaded]
    return Build(folder / "roamcast-agent.jar", runtime, folder / "test-classes", only_test, shaded)


def pom_property(name: str) -> str:
    """Return a property of the agent's POM."""
    [element] = ElementTree.parse(PROJECT / "pom.xml").findall(f"{{*}}properties/{{*}}{name}")
    return element.text or ""


def compile_kotlin(name: str, sources: Sequence[Path], class_path: Sequence[Path], for_android: bool = False) -> Path:
    """Compile files and folders with warnings as errors, and return the folder of classes.

    The compiler is the agent's, or with `for_android` that of the Kotlin in Android's Gradle plugin.
    """
    version = pom_property("kotlin.stdlib.version" if for_android else "kotlin.version")
    language = pom_property("kotlin.compiler.languageVersion")

    def make(folder: Path) -> None:
        compiler = resolve(f"org.jetbrains.kotlin:kotlin-compiler:{version}")
        options = ["-Werror", "-no-stdlib", "-no-reflect", "-cp", joined(class_path), "-d", folder]
        options += ["-language-version", language, "-api-version", language, "-Xsuppress-version-warnings"]
        run(java(compiler, "org.jetbrains.kotlin.cli.jvm.K2JVMCompiler", *options, *sources))

    return made_from(name, [version, language, *sources, *class_path], make)


def java_home() -> Path:
    """Return the folder of the JDK that `java` belongs to."""
    [home] = re.findall(r"java\.home = (.*)", run(["java", "-XshowSettings:properties", "-version"]))
    return Path(home)


def shrink(name: str, program: Sequence[Path], rules: str, libraries: Sequence[Path] = (), dex: bool = False) -> Path:
    """Shrink JARs and folders of classes with R8, as an Android release build does, and return the archive.

    R8 applies `rules` and the keep rules within the JARs. `libraries` stay outside the result.
    """

    def make(folder: Path) -> None:
        (folder / "rules.pro").write_text(rules)
        archives = [
            shutil.make_archive(str(folder / f"input-{index}"), "zip", each) if each.is_dir() else each
            for index, each in enumerate(program)
        ]
        options = [*(["--dex", "--min-api", "26"] if dex else ["--classfile", "--no-desugaring"]), "--lib", java_home()]
        options += [word for library in libraries for word in ("--classpath", library)]
        options += ["--pg-conf", "rules.pro", "--pg-map-output", "mapping.txt", "--output", "shrunk.jar"]
        run(java(resolve(R8), "com.android.tools.r8.R8", "--release", *options, *archives), folder)

    return made_from(name, [*program, rules, *libraries, R8, str(dex)], make) / "shrunk.jar"
