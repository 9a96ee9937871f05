"""Fixtures that list the project's files: everything in the checkout that git does not ignore."""

from __future__ import annotations

import ast
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

import pytest

from tests.unit.project.files import list_files

FOLDERS = ("analytics", "mh_agent", "middleware", "mss_station", "transport")


@dataclass(frozen=True)
class SourceFile:
    """One Python file of the project."""

    path: str
    """Relative to the root, with slashes."""
    text: str

    @cached_property
    def tree(self) -> ast.Module:
        return ast.parse(self.text, self.path)

    @property
    def module(self) -> str:
        """Import name, for files of the five folders: transport/codec.py is roamcast.transport.codec."""
        return "roamcast." + self.path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")

    @property
    def in_package(self) -> bool:
        return self.path.split("/")[0] in FOLDERS

    @cached_property
    def imports(self) -> list[tuple[int, str]]:
        """(line, full dotted name) of everything imported anywhere in the file, down to the name behind `from`."""
        found: list[tuple[int, str]] = []
        for node in ast.walk(self.tree):
            if isinstance(node, ast.Import):
                found += [(node.lineno, alias.name) for alias in node.names]
            elif isinstance(node, ast.ImportFrom):
                found += [(node.lineno, f"{node.module}.{alias.name}") for alias in node.names]
        return found


@pytest.fixture(scope="session")
def root() -> Path:
    return Path(__file__).resolve().parents[3]


@pytest.fixture(scope="session")
def project_files(root: Path) -> list[str]:
    """Every file of the project that is not ignored, relative to the root, sorted."""
    return list_files(root)


@pytest.fixture(scope="session")
def sources(root: Path, project_files: list[str]) -> list[SourceFile]:
    """Every Python file of the project."""
    return [SourceFile(name, (root / name).read_text("utf-8")) for name in project_files if name.endswith(".py")]


@pytest.fixture(scope="session")
def package_sources(sources: list[SourceFile]) -> list[SourceFile]:
    """The Python files of the five folders."""
    return [source for source in sources if source.in_package]
