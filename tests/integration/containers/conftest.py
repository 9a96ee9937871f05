from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import closing

import pytest

from tests.integration.containers.engine import Engine, check_machine
from tests.integration.containers.project import Project
from tests.integration.containers.stand_ins import ROOT
from tests.support.containers import IMAGE


@pytest.fixture(scope="package")
def engine(tmp_path_factory) -> Iterator[Engine]:
    """An engine with the image of this checkout."""
    check_machine()
    home = tmp_path_factory.mktemp("podman")
    try:
        with closing(Engine(home)) as engine:
            engine.load_stand_ins()
            engine.build(ROOT, IMAGE)
            yield engine
    finally:
        shutil.rmtree(home)


@pytest.fixture
def project(engine, tmp_path) -> Iterator[Project]:
    with closing(Project(engine, tmp_path)) as project:
        yield project
