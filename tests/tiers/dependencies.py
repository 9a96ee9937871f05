"""Install what extras of setup.cfg require into this environment: `python -m tests.tiers.dependencies EXTRA ...`.

tox could do that itself, but it is silent for minutes meanwhile, and makes a new environment whenever a run needs fewer
extras than the one before. With `--lowest`, every run-time dependency gets the lowest version that setup.cfg allows.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from configparser import ConfigParser
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory

from packaging.requirements import Requirement
from packaging.version import Version

import dev

RUN_TIME_EXTRAS = ("station", "backend", "audit")


def requirements(extras: Iterable[str]) -> list[Requirement]:
    """Return what the base package and `extras` require on this platform."""
    config = ConfigParser()
    config.read(dev.ROOT / "setup.cfg", "utf-8")
    texts = [config["options"]["install_requires"], *(config["options.extras_require"][extra] for extra in extras)]
    declared = map(Requirement, dict.fromkeys(line for text in texts for line in text.splitlines() if line))
    return [each for each in declared if each.marker is None or each.marker.evaluate()]


def lower_bounds(declared: Iterable[Requirement]) -> dict[str, Version]:
    """Return the lowest version of each package that satisfies all of its requirements."""
    bounds = [
        (each.name, Version(part.version)) for each in declared for part in each.specifier if part.operator == ">="
    ]
    return dict(sorted(bounds))


def constraints(extras: Sequence[str], *, lowest: bool) -> str:
    """Return constraints.txt, or with `lowest` its pins of the test tools and the lower bounds of all else."""
    pinned = (dev.ROOT / "constraints.txt").read_text("utf-8")
    if not lowest:
        return pinned
    bounds = lower_bounds(requirements(extra for extra in extras if extra in RUN_TIME_EXTRAS))
    lines = [f"{name}=={version}" for name, version in bounds.items()]
    dev.report(f"the lower bounds are {' '.join(lines)}")
    tools = {each.name for each in requirements(extras)} - set(bounds)
    return "\n".join([*lines, *(line for line in pinned.splitlines() if line.partition("==")[0] in tools)])


def install(extras: Sequence[str], *, lowest: bool = False) -> None:
    """Install the requirements. Exit with 3, as dev.py does, if that fails."""
    wanted = [str(each) for each in requirements(extras)]
    others = [each for each in wanted if not each.startswith("pyspark")]
    what = f"the requirements of .[{','.join(extras)}]"
    with TemporaryDirectory(dir=sys.prefix) as scratch, ThreadPoolExecutor() as pool:
        (pins := Path(scratch, "constraints.txt")).write_text(constraints(extras, lowest=lowest), "utf-8")
        options = ["--no-compile", "-c", str(pins)]
        try:
            if others != wanted and find_spec("pyspark") is None:
                # PySpark is published as source. Making its wheel takes a core about as long as all other packages.
                build = [sys.executable, "-m", "pip", "wheel", "--progress-bar=off", "--no-deps", "pyspark"]
                build += ["-c", str(pins), "-w", scratch]
                build += ["--config-settings=--build-option=--compression=stored"]  # its JARs are compressed already
                building = pool.submit(dev.run_step, build, "Cannot make a wheel of PySpark.")
                dev.pip_install(sys.executable, what, [*options, *others])
                building.result()
                what = "PySpark"
            dev.pip_install(sys.executable, what, [*options, "--find-links", scratch, *wanted])
        except dev.SetUpError as error:
            dev.report(f"cannot set up the environment.\n{error}")
            sys.exit(3)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("extras", nargs="*", metavar="EXTRA")
    parser.add_argument("--lowest", action="store_true")
    options = parser.parse_args()
    install(options.extras, lowest=options.lowest)
