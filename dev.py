#!/usr/bin/env python3
# /// script
# requires-python = ">=3.15"
# ///
"""Run the examples, tests, benchmarks and checks of this repository.

`python3 dev.py COMMAND [OPTIONS]` creates the virtual environment `.venv` beside this file, installs only what the
command needs, and runs the command. Signals and the exit code are the command's own. This file uses the standard
library alone. `python3 dev.py COMMAND --help` lists a command's options.
"""

from __future__ import annotations

import argparse
import configparser
import hashlib
import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import textwrap
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from examples.support import debian_packages
from tests.tiers import release, summary

ROOT = Path(__file__).resolve().parent
VENV = ROOT / ".venv"
TYPING_ROOT = ROOT / ".typing-root"
KOTLIN = "mh_agent/kotlin"
RESULTS = "build/results"
"""The folder in which pytest leaves its results as JUnit XML."""
PYTHON_MIN = (3, 15)
PROGRESS_INTERVAL_S = 10.0
BROWSERS = ("chromium", "chromium-browser", "google-chrome", "google-chrome-stable", "chrome")
BROKERS = {
    "--bridge": ["postgres"],
    "--bridge-writers": ["postgres"],
    "--deployment": ["postgres", "nats-server"],
    "--kotlin": ["mosquitto"],
    "--links": ["mosquitto"],
    "--web": ["postgres"],
    "--failover": ["nats-server"],
    "--peers": ["mosquitto", "nats-server"],
}
"""The programs and Debian packages that a benchmark compares with, by option."""
TEST_PROGRAMS = ("mosquitto", "nginx", "pgbouncer", "postgres", "promtool", "systemd-analyze")
"""The programs beside a browser that tests need. They are unpacked into `.venv`, which starts no service."""
SYSTEM_PACKAGES_FLAG = "--install-system-packages"
PYTHON_OF_PHONES = "python3.14"
ON_PYTHON_OF_PHONES = {"full": "agent59-sample,lowest", "long": "agent59,lowest"}
"""The environments of tox.ini that follow the tests of a tier."""


@dataclass(frozen=True)
class Command:
    """A command of this script."""

    summary: str
    steps: Sequence[str]
    """Command lines of programs in `.venv`, or of Maven. The user's options are appended to the last one."""
    extras: Sequence[str] = ()
    """Extras of setup.cfg that the command needs."""
    option_extras: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """Further extras that an option needs."""

    def extras_for(self, options: Sequence[str]) -> set[str]:
        """Return the extras to install for a call with `options`."""
        extras = set(self.extras)
        for option, more in self.option_extras.items():
            if has_option(options, option):
                extras.update(more)
        return extras


COMMANDS = {
    "demo": Command(
        "run stations and roaming hosts through link failures and crashes, then check every delivery",
        ["python examples/demo"],
        ["station"],
        {"--audit": ["audit"]},
    ),
    "audit": Command(
        "produce three days of logs with a planted fault, audit them on Spark, and query the tables",
        ["python examples/audit"],
        ["station", "audit"],
    ),
    "chat": Command("chat in the terminal, with rooms, presence and roaming", ["python examples/chat"], ["station"]),
    "positions": Command("show live positions of vehicles in a browser", ["python examples/positions"], ["station"]),
    "rooms": Command(
        "serve a React chat with sign-in, rooms and a backend on PostgreSQL; needs Node.js",
        ["python examples/rooms"],
        ["backend"],
    ),
    "webchat": Command("serve a web chat that works offline; needs Node.js", ["python examples/webchat"], ["station"]),
    "courier": Command(
        "run a phone app and its dispatcher in a browser",
        ["python examples/courier"],
        ["station", "courier"],
        {"--database": ["backend"]},
    ),
    "kotlin": Command(
        "build the Kotlin agent and install it into the local Maven repository; needs a JDK and Maven",
        [f"mvn --no-transfer-progress -f {KOTLIN} -Dmaven.test.skip install"],
    ),
    "setup": Command(
        "install everything into .venv, for an editor and for running pytest directly",
        ["pip check"],
        ["dev"],
    ),
    "test": Command(
        "run the quick tier of tests; --full runs what CI runs, and --long everything",
        ["tox run"],
        ["tox"],
    ),
    "lint": Command(
        "check style, format and import layers",
        ["ruff check .", "ruff format --check .", "lint-imports --no-cache"],
        ["lint"],
    ),
    "types": Command(
        "check types with mypy",
        [
            "mypy dev.py docs/check_types.py docs/diagrams.py docs/generate_reference.py examples benchmarks",
            "python -m docs.check_types",
            "mypy",
        ],
        ["station", "backend", "audit", "bench", "courier", "types"],
    ),
    "docs": Command(
        "regenerate the reference pages and build the manual into site/",
        ["python -m docs.generate_reference", "mkdocs build --strict"],
        ["station", "backend", "docs"],
    ),
    "bench": Command(
        "run the benchmarks",
        ["python -m benchmarks"],
        ["station", "bench"],
        {
            "--audit": ["audit"],
            "--bridge": ["backend"],
            "--bridge-writers": ["backend"],
            "--deployment": ["backend"],
            "--web": ["backend", "test"],
        },
    ),
    "simulate": Command("run the protocol simulator or one of its studies", ["roamcast-simulate"]),
    "soak": Command(
        "run the simulator on fresh seeds; --tests runs the seeded tests, --real a fleet of real agents",
        ["python -m tests.soak"],
        ["station"],
        {"--tests": ["audit", "test"], "--real": ["audit"], "--operations": ["backend", "test"]},
    ),
    "fuzz": Command("feed random and mutated frames to the decoders", ["python -m tests.fuzz"], ["station"]),
    "vectors": Command(
        "compare the codec with the golden vectors; --rewrite updates them",
        ["python -m tests.vectors.examples"],
        ["station"],
    ),
}


class SetUpError(Exception):
    """The environment could not be prepared. The message names the remedy."""


def report(text: str) -> None:
    """Print a progress line on stderr, so that the command's own output stays clean."""
    print("dev: " + text, file=sys.stderr, flush=True)


def has_option(options: Sequence[str], name: str) -> bool:
    """Return whether `options` contain the long option `name`, or an abbreviation that argparse would accept."""
    return any(len(option) > 2 and name.startswith(option.partition("=")[0]) for option in options)


def program(name: str) -> str:
    """Return the path of Maven, or of a program in `.venv`."""
    if name == "mvn":
        return shutil.which(name) or name
    return str(VENV / "bin" / name)


def requirements_digest() -> str:
    """Return a digest of everything that an installation depends on: the checkout's path and the requirements."""
    digest = hashlib.sha256(str(ROOT).encode())
    for name in ("setup.cfg", "pyproject.toml", "constraints.txt"):
        digest.update((ROOT / name).read_bytes())
    return digest.hexdigest()


def check_python() -> None:
    """Raise SetUpError unless this Python can create the environment."""
    if sys.version_info < PYTHON_MIN:
        raise SetUpError(
            f"Python {PYTHON_MIN[0]}.{PYTHON_MIN[1]} or newer is needed, "
            f"this is {sys.version_info[0]}.{sys.version_info[1]} ({sys.executable}). "
            "Run this file with a newer one, for example: python3.15 dev.py ..."
        )
    if os.name != "posix":
        raise SetUpError("Linux, macOS or another POSIX system is needed. On Windows, use WSL.")


def run_step(argv: Sequence[str], hint: str) -> None:
    """Run a set-up step, and report its latest line now and then. If it fails, raise SetUpError with `hint`."""
    start = time.monotonic()
    with tempfile.NamedTemporaryFile() as log:

        def output() -> list[str]:
            return Path(log.name).read_text(errors="replace").splitlines()

        process = subprocess.Popen(argv, cwd=ROOT, stdout=log, stderr=subprocess.STDOUT)
        try:
            while process.returncode is None:
                try:
                    process.wait(PROGRESS_INTERVAL_S)
                except subprocess.TimeoutExpired:
                    latest = textwrap.shorten("".join(output()[-1:]), 100, placeholder=" ...")
                    report(f"{time.monotonic() - start:4.0f} s  {latest}")
        finally:
            process.kill()
            process.wait()
        if process.returncode:
            tail = "\n".join("    " + line for line in output()[-15:])
            raise SetUpError(f"{shlex.join(argv)}\n{tail}\n{hint}")


def pip_install(python: str, what: str, arguments: Sequence[str]) -> None:
    """Run `pip install` in the environment of `python`, and report its progress."""
    report(f"installing {what}")
    start = time.monotonic()
    run_step(
        [python, "-m", "pip", "install", "--progress-bar=off", *arguments],
        "The installation failed. It needs a package registry: PyPI, or a mirror in pip's configuration.",
    )
    report(f"ready after {time.monotonic() - start:.0f} s")


def venv_runs(code: str) -> bool:
    """Return whether the Python in `.venv` runs `code` without an error."""
    python = program("python")
    return os.path.exists(python) and subprocess.run([python, "-Ic", code], capture_output=True).returncode == 0


def prepare_venv() -> None:
    """Provide a `.venv` with pip. One that another tool has made is kept; uv leaves pip out."""
    if not venv_runs(""):  # it is missing, or its base installation has been removed
        check_python()
        report("creating .venv")
        run_step([sys.executable, "-m", "venv", "--clear", "--without-pip", str(VENV)], "Cannot create .venv.")
    if not venv_runs(f"import sys; assert sys.version_info >= {PYTHON_MIN}"):
        raise SetUpError(f"The Python in {VENV} is older than {PYTHON_MIN[0]}.{PYTHON_MIN[1]}. Delete that folder.")
    if venv_runs("import pip.__main__"):
        return
    if venv_runs("import ensurepip"):
        command = [program("python"), "-m", "ensurepip", "--default-pip"]
    elif uv := os.environ.get("UV") or shutil.which("uv"):
        command = [uv, "pip", "install", "--python", program("python"), "pip"]
    else:
        raise SetUpError("This Python has no module 'ensurepip'. On Debian and Ubuntu: apt install python3-venv")
    run_step(command, "Cannot add pip to .venv.")


def installed_packages() -> set[str]:
    """Return the names of the packages in `.venv`."""
    return {path.name.partition("-")[0] for path in VENV.glob("lib/*/site-packages/*.dist-info")}


def install(extras: set[str]) -> None:
    """Install the project with `extras` into `.venv`, unless the stamp file shows that they are installed."""
    prepare_venv()
    stamp = VENV / "roamcast-stamp"
    digest = requirements_digest()
    try:
        recorded = json.loads(stamp.read_text())
        # `uv sync` removes packages, and leaves the stamp.
        is_current = recorded["digest"] == digest and installed_packages().issuperset(recorded["packages"])
    except (OSError, ValueError):
        is_current = False
    installed = set(recorded["extras"]) if is_current else set()
    if is_current and extras <= installed:
        return
    target = f".[{','.join(sorted(extras))}]" if extras else "."
    pip_install(program("python"), f"{target} into .venv", ["-c", "constraints.txt", "-e", target])
    state = {"digest": digest, "extras": sorted(installed | extras), "packages": sorted(installed_packages())}
    stamp.write_text(json.dumps(state))


def link_typing_root() -> None:
    """Link each package folder into `.typing-root/roamcast/`. Static tools cannot follow setup.cfg's mapping."""
    config = configparser.ConfigParser(interpolation=None)
    config.read(ROOT / "setup.cfg")
    for line in config["options"]["package_dir"].strip().splitlines():
        name, folder = (part.strip() for part in line.split("="))
        link = TYPING_ROOT.joinpath(*name.split("."))
        if name != "roamcast" and not link.exists():
            link.parent.mkdir(parents=True, exist_ok=True)
            link.unlink(missing_ok=True)
            link.symlink_to(os.path.relpath(ROOT / folder, link.parent))
    (TYPING_ROOT / "roamcast/__init__.py").touch()  # otherwise the tools would prefer an installed wheel


def install_system_packages() -> None:
    """Provide Chromium and `TEST_PROGRAMS` with apt-get. Without a program its tests are skipped, except in CI."""
    has_browser = any(map(shutil.which, BROWSERS))
    if has_browser and all(map(debian_packages.find_server, TEST_PROGRAMS)):
        return
    if shutil.which("apt-get") is None or os.geteuid() != 0:
        report(f"fetching Chromium, {', '.join(TEST_PROGRAMS)} needs apt-get and root; use your package manager")
        return
    environment = {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}
    subprocess.call(["apt-get", "-qq", "update"], env=environment)
    if not has_browser:
        report("installing chromium with apt-get")
        command = ["apt-get", "-qq", "install", "-y", "--no-install-recommends", "chromium"]
        if subprocess.call(command, env=environment, stdout=subprocess.DEVNULL):
            report("cannot install chromium")
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda name: debian_packages.provide(name, report), TEST_PROGRAMS))


def brokers_for(options: Sequence[str]) -> list[str]:
    """Return the brokers that a benchmark needs, except one whose path is given in an option of the same name."""
    needed = [broker for option, brokers in BROKERS.items() if has_option(options, option) for broker in brokers]
    return [broker for broker in dict.fromkeys(needed) if not has_option(options, f"--{broker}")]


def prepare(name: str, options: list[str]) -> None:
    """Install what the command needs."""
    if name == "kotlin":
        if shutil.which("mvn") is None:
            raise SetUpError("Maven 3.10 and a JDK 25 are needed. See https://maven.apache.org/install.html")
        shutil.rmtree(ROOT / KOTLIN / "target", ignore_errors=True)  # stale classes would get into the JAR
        return
    install(COMMANDS[name].extras_for(options))
    link_typing_root()
    if name == "bench":
        for broker in brokers_for(options):
            debian_packages.provide(broker, report)
    if name == "rooms" and not has_option(options, "--database"):
        debian_packages.provide("postgres", report)
    if name == "test":
        shutil.rmtree(ROOT / "build", ignore_errors=True)  # stale files would get into the wheel and the summary
        if SYSTEM_PACKAGES_FLAG in options or os.environ.get("CI", "").lower() in ("true", "1"):
            install_system_packages()
            if has_option(options, "--long") or has_option(options, "--release"):
                debian_packages.provide(debian_packages.NATS_SERVER, report)


def command_lines(steps: Sequence[str], options: list[str]) -> list[list[str]]:
    """Return the arguments of each step's process."""
    *first, last = ([program(name), *arguments] for name, *arguments in map(str.split, steps))
    return [*first, [*last, *options]]


def execute(commands: Sequence[list[str]]) -> int:
    """Run the commands until one fails, and return its exit code. The last one replaces this process."""
    os.chdir(ROOT)
    *first, last = commands
    for argv in first:
        if code := subprocess.call(argv):
            return code
    sys.stdout.flush()
    os.execv(last[0], last)


@dataclass(frozen=True)
class TestPlan:
    """The tier and the options for tox that a call of `dev.py test` selects."""

    tier: str
    """A tier, or a part of the release check."""
    tox_options: list[str]


def plan_tests(options: list[str]) -> TestPlan:
    """Read the options of `dev.py test`. Exit after `--help` or a usage error."""
    parser = argparse.ArgumentParser(
        prog="python3 dev.py test",
        usage="%(prog)s [--full | --long | --release PART | -e NAME] [PATH ...] [OPTIONS of tox] "
        "[-- OPTIONS of pytest]",
        description="Run the quick tier of tests, which takes 3 to 6 minutes on two cores.",
        epilog="A folder, such as tests/unit/analytics, limits the run to the tier's tests there. "
        "Without --full, a file or pytest's -k selects from all tiers. A named test always runs.",
        allow_abbrev=False,
    )
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--full", action="store_true", help="run what CI runs: also one real case of each fault")
    choice.add_argument("--long", action="store_true", help="run every test, with all repetitions")
    choice.add_argument(
        "--release",
        choices=list(release.PARTS),
        metavar="PART",
        help="run a part of the release check, in which a missing program fails its tests: %(choices)s",
    )
    choice.add_argument("-e", metavar="NAME", action="append", help="run an environment of tox.ini, such as unit")
    parser.add_argument(SYSTEM_PACKAGES_FLAG, action="store_true", help="fetch missing programs with apt-get, as root")
    end = options.index("--") if "--" in options else len(options)
    chosen, others = parser.parse_known_args(options[:end])
    paths = [each for each in others if (ROOT / each).resolve().is_relative_to(ROOT / "tests")]
    for path in paths:
        if not (ROOT / path.partition("::")[0]).exists():
            parser.error(f"{path} does not exist; name a folder or file below tests/")
    for_pytest = [*paths, *options[end + 1 :]]
    if chosen.release:
        if for_pytest:
            parser.error("--release runs a whole part; to run some of its tests, use --long with their path")
        environments = ",".join(["tiers", *release.PARTS[chosen.release].environments])
        return TestPlan(chosen.release, ["-e", environments, *others])
    tier = "long" if chosen.long else "full" if chosen.full else "quick"
    environments = ",".join(chosen.e or ["tiers"])
    if tier != "quick" and not for_pytest:
        if shutil.which(PYTHON_OF_PHONES) or os.environ.get("ROAMCAST_TOOLS") == "required":
            environments += f",{ON_PYTHON_OF_PHONES[tier]}"
        else:
            report(f"the environments {ON_PYTHON_OF_PHONES[tier]} are left out, because they need {PYTHON_OF_PHONES}")
    for_tox = ["-e", environments, *(each for each in others if each not in paths)]
    return TestPlan(tier, [*for_tox, "--", *for_pytest] if for_pytest else for_tox)


def summary_of_skips(results: Sequence[summary.Result]) -> str:
    """Return a text on the tests that this machine could not run, with the remedies."""
    needs = summary.unmet_needs(results)
    if not needs:
        return "no test was skipped for lack of a program or a permission"
    return "\n".join(
        [
            f"tests skipped for lack of a program or a permission: {needs.total()}",
            *(f"{count:>7}  {reason}" for reason, count in needs.most_common()),
            f"As root on Debian, `python3 dev.py test {SYSTEM_PACKAGES_FLAG}` fetches",
            f"chromium, {', '.join(TEST_PROGRAMS)}.",
        ]
    )


def run_forwarding_signals(programs: Sequence[Sequence[str]]) -> list[int]:
    """Run programs at the same time, pass SIGINT and SIGTERM on to them, and return their exit codes."""
    forwarded = (signal.SIGINT, signal.SIGTERM)
    signal.pthread_sigmask(signal.SIG_BLOCK, forwarded)  # until there are processes to forward them to
    children = [
        subprocess.Popen(argv, cwd=ROOT, preexec_fn=lambda: signal.pthread_sigmask(signal.SIG_UNBLOCK, forwarded))
        for argv in programs
    ]

    def forward(received: int, _frame: object) -> None:
        for child in children:
            child.send_signal(received)

    for number in forwarded:
        signal.signal(number, forward)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, forwarded)
    codes = [child.wait() for child in children]
    return [code if code >= 0 else 128 - code for code in codes]


def run_tests(plan: TestPlan) -> int:
    """Run tox, say which tests failed or were skipped, and return its exit code."""
    os.environ["ROAMCAST_TIER"] = plan.tier
    if plan.tier in release.PARTS:
        os.environ["ROAMCAST_TOOLS"] = "required"
    [code] = run_forwarding_signals(command_lines(COMMANDS["test"].steps, plan.tox_options))
    if results := summary.read_results(ROOT / RESULTS):
        report(summary_of_skips(results))
        print(*summary.outcome_lines(results), sep="\n", flush=True)
    return code


def usage() -> str:
    """Return the help text."""
    rows = [f"  {name:<11}{command.summary}" for name, command in COMMANDS.items()]
    return "\n".join(["usage: python3 dev.py COMMAND [OPTIONS of the command]", "", *rows])


def main(argv: list[str]) -> int:
    """Run one command. Exit codes of this script: 2 usage error, 3 the environment could not be prepared."""
    if not argv or argv[0] in ("-h", "--help", "help"):
        print(usage())
        return 0 if argv else 2
    name, *options = argv
    if name not in COMMANDS:
        print(f"dev: unknown command {name!r}\n\n{usage()}", file=sys.stderr)
        return 2
    plan = plan_tests(options) if name == "test" else None
    signal.signal(signal.SIGTERM, lambda signum, _frame: sys.exit(128 + signum))
    try:
        prepare(name, options)
    except SetUpError as error:
        report(f"cannot set up the environment.\n{error}")
        return 3
    except KeyboardInterrupt:
        report("interrupted during set-up; the next call starts it again")
        return 130
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    if name in ("lint", "docs"):
        os.environ["PYTHONPATH"] = str(TYPING_ROOT)
    return run_tests(plan) if plan else execute(command_lines(COMMANDS[name].steps, options))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
