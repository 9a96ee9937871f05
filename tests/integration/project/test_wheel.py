"""The wheel is complete, contains nothing else, and works with exactly the dependencies that it declares."""

from __future__ import annotations

import configparser
import os
import re
import subprocess
import sys
import venv
import zipfile
from pathlib import Path, PurePosixPath

import pytest
from packaging.requirements import Requirement

ROOT = Path(__file__).resolve().parents[3]
FOLDERS = ("analytics", "mh_agent", "middleware", "mss_station", "transport")
OTHER_AGENTS = (ROOT / "mh_agent/typescript", ROOT / "mh_agent/kotlin")
"""An npm package of its own."""
LAUNCHER = "analytics/engines/spark/launcher/bin/java"
DATA = (".cddl", ".css", ".html", ".js", ".sql", "py.typed")
BACKEND = ("mss_station/backend/", "mss_station/doctor/database.py")
"""The modules that need the extra `backend`."""

IMPORT_ALL = """
import importlib, importlib.util, sys
for name in sys.argv[1:]:
    module = importlib.import_module(name)
    assert module.__file__.startswith(sys.prefix), module.__file__
"""

EMBEDDING_APPLICATION = """
import middleware, transport.bus
import roamcast.mh_agent, roamcast.middleware.model.rows, roamcast.transport
assert middleware.OWNER == transport.bus.OWNER == "the application"
assert not hasattr(roamcast.middleware, "OWNER") and not hasattr(roamcast.transport, "OWNER")
"""

FROM_ARCHIVES = """
import certifi, roamcast.mh_agent
from roamcast.mh_agent.network.relay_tunnel import _default_tls
print(roamcast.mh_agent.__file__, certifi.__file__, _default_tls().cert_store_stats()["x509_ca"], sep="\\n")
"""


def environment() -> dict[str, str]:
    """Return this process's environment without variables that expose the checkout or other packages."""
    return {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "VIRTUAL_ENV"))}


def check(*argv: str | Path, cwd: Path) -> str:
    done = subprocess.run(argv, cwd=cwd, env=environment(), capture_output=True, text=True)
    assert done.returncode == 0, f"{argv}\n{done.stdout}\n{done.stderr}"
    return done.stdout


@pytest.fixture(scope="module")
def wheel(tmp_path_factory) -> Path:
    """The wheel that tox installed, or else one built here from a copy of the files."""
    given = [Path(name) for name in os.environ.get("TOX_PACKAGE", "").split(os.pathsep) if name.endswith(".whl")]
    if given:
        return given[0]
    copy = tmp_path_factory.mktemp("source")
    wanted = [*FOLDERS, "root_package", "setup.cfg", "pyproject.toml", "README.md", "LICENSE"]
    check("cp", "-R", *(ROOT / name for name in wanted), copy, cwd=ROOT)
    out = tmp_path_factory.mktemp("wheel")
    check(sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", "-w", out, copy, cwd=out)
    return next(out.glob("*.whl"))


@pytest.fixture(scope="module")
def contents(wheel) -> set[str]:
    return set(zipfile.ZipFile(wheel).namelist())


def install(python: Path, requirement: str) -> Path:
    pip = [sys.executable, "-m", "pip", "--python", python]
    check(*pip, "install", "--quiet", "--no-compile", "-c", ROOT / "constraints.txt", requirement, cwd=python.parent)
    return python


@pytest.fixture(scope="module")
def bare_python(wheel, tmp_path_factory) -> Path:
    """A clean environment with the base install, which is all that an agent needs."""
    folder = tmp_path_factory.mktemp("bare")
    venv.create(folder, symlinks=True)
    return install(folder / "bin/python", str(wheel))


@pytest.fixture(scope="module")
def station_python(wheel, bare_python) -> Path:
    """The same environment with the extra `station` added."""
    return install(bare_python, f"roamcast[station] @ {wheel.as_uri()}")


@pytest.fixture(scope="module")
def backend_python(wheel, station_python) -> Path:
    """The same environment with the extra `backend` added."""
    return install(station_python, f"roamcast[backend] @ {wheel.as_uri()}")


@pytest.fixture(scope="module")
def audit_python(wheel, station_python) -> Path:
    """The same environment with the extra `audit` added."""
    return install(station_python, f"roamcast[station,audit] @ {wheel.as_uri()}")


def our_files() -> set[str]:
    """Return the modules and data files that the wheel must contain."""
    return {
        path.relative_to(ROOT).as_posix()
        for folder in FOLDERS
        for path in (ROOT / folder).rglob("*")
        if path.suffix == ".py" or path.name.endswith(DATA)
        if not any(map(path.is_relative_to, OTHER_AGENTS))
    }


def test_holds_every_file_of_the_folders_and_no_other(contents):
    packed = {name for name in contents if not name.split("/")[0].endswith(".dist-info")}
    assert packed == {f"roamcast/{name}" for name in (*our_files(), LAUNCHER, "__init__.py", "py.typed")}


def test_the_launcher_of_a_trimmed_java_is_executable(wheel):
    with zipfile.ZipFile(wheel) as archive:
        assert archive.getinfo(f"roamcast/{LAUNCHER}").external_attr >> 16 & 0o111 == 0o111


def test_holds_no_tests_and_no_keys(wheel, contents):
    assert not [name for name in contents if name.endswith((".key", ".pem", ".toml"))]
    assert not [name for name in contents if "test" in name.lower().removeprefix("roamcast/mss_station/testing/")]
    with zipfile.ZipFile(wheel) as archive:
        texts = {name: archive.read(name) for name in contents}
    assert not [name for name, text in texts.items() if b"PRIVATE KEY-----" in text]


@pytest.fixture(scope="module")
def metadata(wheel, contents) -> str:
    with zipfile.ZipFile(wheel) as archive:
        return archive.read(next(name for name in contents if name.endswith(".dist-info/METADATA"))).decode()


def base_requirements(metadata: str, **platform: str) -> list[Requirement]:
    """Return the requirements without extras, on this platform or one with other values of the markers."""
    declared = map(Requirement, re.findall(r"^Requires-Dist: (.*)$", metadata, re.MULTILINE))
    return [each for each in declared if each.marker is None or each.marker.evaluate({"extra": "", **platform})]


def test_declares_its_licence_and_dependencies(metadata, contents):
    assert re.search(r"^License(-Expression)?: Apache-2\.0$", metadata, re.MULTILINE)
    assert sorted(each.name for each in base_requirements(metadata)) == ["cbor2", "certifi", "pyzmq", "websockets"]
    assert any(name.endswith("/LICENSE") for name in contents)


@pytest.mark.parametrize(
    "system",
    [
        {"sys_platform": "android"},
        {"platform_system": "Android"},
        {"sys_platform": "darwin", "platform_machine": "x86_64"},
    ],
)
def test_cbor2_stays_below_6_only_where_it_has_no_wheel(metadata, system):
    def allows_6(**platform: str) -> bool:
        return all(
            "6.4.0" in each.specifier for each in base_requirements(metadata, **platform) if each.name == "cbor2"
        )

    assert allows_6(sys_platform="linux") and not allows_6(**system)


def test_base_install_resolves_for_android_from_wheels_alone(metadata, tmp_path):
    # pip evaluates markers for the interpreter that runs it, whatever --platform says.
    android = base_requirements(metadata, sys_platform="android", platform_system="Android")
    target = ["--platform", "android_24_arm64_v8a", "--python-version", "3.14", "--only-binary", ":all:"]
    wanted = [f"{each.name}{each.specifier}" for each in android]
    check(sys.executable, "-m", "pip", "download", "--quiet", *target, *wanted, cwd=tmp_path)
    cbor2, certifi, pyzmq, websockets = sorted(file.name for file in tmp_path.iterdir())
    assert re.fullmatch(r"cbor2-5\..*-py3-none-any\.whl", cbor2)
    assert re.fullmatch(r"pyzmq-.*-cp314-android_24_arm64_v8a\.whl", pyzmq)
    assert certifi.startswith("certifi-") and websockets.startswith("websockets-")


def test_agent_works_with_the_base_install(bare_python):
    check(bare_python, "-c", "from roamcast.mh_agent import Agent", cwd=bare_python.parent)


def test_agent_imports_from_plain_zip_files_and_has_root_certificates(wheel, bare_python, tmp_path):
    check(sys.executable, "-m", "pip", "download", "--quiet", "certifi", cwd=tmp_path)
    [certifi] = tmp_path.glob("*.whl")
    (tmp_path / "empty").mkdir()
    no_roots = ["SSL_CERT_FILE=missing", "SSL_CERT_DIR=empty"]
    output = check("env", f"PYTHONPATH={wheel}:{certifi}", *no_roots, bare_python, "-c", FROM_ARCHIVES, cwd=tmp_path)
    agent_file, certifi_file, roots = output.splitlines()
    assert Path(agent_file).is_relative_to(wheel)
    assert Path(certifi_file).is_relative_to(certifi)
    assert int(roots) > 50


@pytest.mark.long
@pytest.mark.parametrize("sdk", ["supabase==2.34.3", "ably==3.1.4"])
def test_agent_and_workers_resolve_beside_an_sdk_that_needs_websockets_15(wheel, sdk, tmp_path):
    options = ["--dry-run", "--ignore-installed", f"roamcast[backend] @ {wheel.as_uri()}", sdk]
    assert " websockets-15." in check(sys.executable, "-m", "pip", "install", *options, cwd=tmp_path).splitlines()[-1]


def test_embedding_application_keeps_its_own_folders(bare_python, tmp_path):
    for name in ("middleware/__init__.py", "transport/__init__.py", "transport/bus.py"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text('OWNER = "the application"\n')
    (tmp_path / "application.py").write_text(EMBEDDING_APPLICATION)
    check(bare_python, "application.py", cwd=tmp_path)


def modules(*folders: str) -> list[str]:
    return sorted(
        "roamcast." + PurePosixPath(name).with_suffix("").as_posix().removesuffix("/__init__").replace("/", ".")
        for name in our_files()
        if name.startswith(folders) and name.endswith(".py") and not name.endswith("__main__.py")
    )


def test_every_module_imports(station_python):
    names = modules(*(folder for folder in FOLDERS if folder != "analytics"))
    names = sorted(set(names) - set(modules(*BACKEND)))
    check(station_python, "-c", IMPORT_ALL, *names, cwd=station_python.parent)


def test_local_group_works_without_a_test_framework(station_python, tmp_path):
    assert "bob received from alice" in check(station_python, ROOT / "examples/quickstart.py", cwd=tmp_path)


def test_console_scripts_answer_help(station_python):
    config = configparser.ConfigParser(interpolation=None)
    config.read(ROOT / "setup.cfg")
    for line in config["options.entry_points"]["console_scripts"].strip().splitlines():
        name = line.split("=")[0].strip()
        assert "usage" in check(station_python.parent / name, "--help", cwd=station_python.parent).lower()


@pytest.mark.long
def test_every_module_of_the_audit_imports(audit_python):
    check(audit_python, "-c", IMPORT_ALL, *modules("analytics"), cwd=audit_python.parent)


@pytest.mark.long
def test_every_module_of_the_backend_imports(backend_python):
    package = "roamcast.mss_station.backend.bridge.workers"
    connectors = {name: f"{package}.{name}_connector" for name in ("django", "sqlalchemy")}
    names = sorted(set(modules(*BACKEND)) - set(connectors.values()))
    check(backend_python, "-c", IMPORT_ALL, *names, cwd=backend_python.parent)
    for framework, connector in connectors.items():
        check(install(backend_python, framework), "-c", IMPORT_ALL, connector, cwd=backend_python.parent)
