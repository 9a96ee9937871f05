"""The conformance suite of docs/internals/writing-an-agent.md.

A test that takes `scene` (real stations) or `script` (scripted ones) runs once for each agent. The tests of a file
share a group and a browser, with new names.
"""

from __future__ import annotations

from contextlib import ExitStack

import pytest

from tests.conformance.agents import FEATURES, OWN_AGENTS, launcher_of
from tests.conformance.host import Host
from tests.conformance.scene import ADMISSION, Scene, new_group
from tests.conformance.scripted.script import Script

USUALLY_IN_CI = ("python", "node")
"""The others share most code with these, or start slowly. The mark `in_ci` chooses others for a test."""
IN_QUICK_TIER = ("python", "python-relay", "node")
NEED_MAVEN = ("kotlin", "kotlin-relay")


def pytest_addoption(parser):
    parser.addoption(
        "--agent",
        action="append",
        metavar="COMMAND",
        help=f"the command line of an adapter, or one of {', '.join(OWN_AGENTS)}; repeatable (default: all of these)",
    )
    parser.addoption("--without-packs", action="store_true", help="for an agent of host link 1.7, which reads no packs")


def pytest_configure(config):
    config.addinivalue_line("markers", "needs(*features): skip the test for an agent without one of these features")
    config.addinivalue_line("markers", "in_ci(*agents): the cases of the other agents are in the long tier")
    config.addinivalue_line("markers", "packs: skip the test with --without-packs")
    if config.getoption("--without-packs", default=False):
        ADMISSION["lowest-agent-version"] = "0.6.0"


def pytest_generate_tests(metafunc):
    if "agent" in metafunc.fixturenames:
        agents = metafunc.config.getoption("--agent") or list(OWN_AGENTS)
        ids = [agent if agent in OWN_AGENTS else "command" for agent in agents]
        cases = [pytest.param(agent, marks=tier_marks(metafunc.definition, agent)) for agent in agents]
        metafunc.parametrize("agent", cases, ids=ids)


def tier_marks(test, agent):
    chosen = marker.args if (marker := test.get_closest_marker("in_ci")) else USUALLY_IN_CI
    if test.get_closest_marker("quick"):
        if agent in NEED_MAVEN and agent not in chosen:
            return [pytest.mark.long]
        return [] if agent in IN_QUICK_TIER or agent not in OWN_AGENTS else [pytest.mark.full]
    return [] if agent in chosen or agent not in OWN_AGENTS else [pytest.mark.long]


def pytest_collection_modifyitems(config, items):
    """With `--agent`, leave out the tests of the suite itself."""
    if config.getoption("--agent"):
        others = [item for item in items if "agent" not in item.fixturenames]
        config.hook.pytest_deselected(items=others)
        items[:] = [item for item in items if item not in others]


@pytest.fixture(scope="module")
def launchers(tmp_path_factory):
    """A function that returns an agent's launcher and features."""
    known = {}

    def declared_by(launcher):
        host = Host(launcher, tmp_path_factory.mktemp("features"))
        try:
            assert host.features <= FEATURES | {"relay", "lock-wait"}, "the adapter declares an unknown feature"
            return host.features
        finally:
            host.kill()

    def get(agent):
        if agent not in known:
            launcher = stack.enter_context(launcher_of(agent, tmp_path_factory))
            known[agent] = launcher, OWN_AGENTS[agent] if agent in OWN_AGENTS else declared_by(launcher)
        return known[agent]

    with ExitStack() as stack:
        yield get


@pytest.fixture
def launcher(request, launchers, agent):
    if ADMISSION and request.node.get_closest_marker("packs"):
        pytest.skip("the agent reads no packs")
    launcher, features = launchers(agent)
    needed = {feature for marker in request.node.iter_markers("needs") for feature in marker.args}
    if missing := needed - features:
        pytest.skip(f"the agent lacks: {', '.join(sorted(missing))}")
    return launcher


@pytest.fixture(scope="module")
def shared():
    with new_group(2) as group:
        yield group


@pytest.fixture
def group(shared):
    yield shared
    shared.restore()
    shared.start()


@pytest.fixture
def scene(launcher, group, tmp_path):
    with Scene(group, launcher, tmp_path) as scene:
        yield scene


@pytest.fixture
def script(launcher, tmp_path):
    with Script(launcher, tmp_path) as script:
        yield script
