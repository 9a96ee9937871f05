"""Fixtures for directed tests of the station core, and the `rules` marker, which also runs a test under mutants."""

from __future__ import annotations

from collections.abc import Generator
from typing import Any

import pytest

from roamcast.middleware.errors import InvariantError
from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.custody.on_topics import configure

with_and_without_token = pytest.mark.parametrize("tokenless", ["", "a"], ids=["token", "no token"])
"""Runs a test a second time, with stations that grant host a no resume token."""
without_token = pytest.mark.parametrize("tokenless", ["a"], ids=["no token"])


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers",
        "rules(*killed, survivors=(), slots=(1, 2, 3), **settings): the test must fail under each mutant in `killed`, "
        "and pass under the `survivors`, whose rules only save time or are implied by others.",
    )


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    marker = metafunc.definition.get_closest_marker("rules")
    if marker is not None:
        mutants = [None, *marker.args, *marker.kwargs.get("survivors", ())]
        metafunc.parametrize("mutant", mutants, indirect=True, ids=lambda name: name or "unmutated")


@pytest.hookimpl(wrapper=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> Generator[None, Any, Any]:
    """Require a test to fail an assertion or an invariant under a mutant that it kills. Other errors are bugs."""
    marker = pyfuncitem.get_closest_marker("rules")
    if marker is None or pyfuncitem.callspec.params["mutant"] not in marker.args:
        return (yield)
    with pytest.raises((AssertionError, InvariantError)):
        yield
    return True


@pytest.fixture
def mutant(request: pytest.FixtureRequest) -> str | None:
    """The name of the active mutant, or None."""
    return getattr(request, "param", None)


@pytest.fixture
def net(request: pytest.FixtureRequest, make_net: Any, mutant: str | None, tokenless: str) -> Any:
    """Three stations, or the slots and options of the `rules` marker."""
    marker = request.node.get_closest_marker("rules")
    settings = {"tokenless": tokenless} | (marker.kwargs if marker is not None else {})
    settings.pop("survivors", None)
    return make_net(*settings.pop("slots", (1, 2, 3)), mutants=() if mutant is None else (mutant,), **settings)


@pytest.fixture
def pair(net: Any) -> Any:
    """Hosts a and b attached at station 1; their enrolment has been collected."""
    hosts = net.enrol("a"), net.enrol("b")
    for host in hosts:
        host.arrive(1)
    net.run(12 * SECOND)
    return hosts


@pytest.fixture
def trio(make_net: Any) -> Any:
    """A factory of three stations, with host a and sender w enrolled and attached at the first."""

    def build(**options: Any) -> Any:
        net = make_net(1, 2, 3, **options)
        a, w = net.enrol("a"), net.enrol("w")
        a.arrive(1)
        w.arrive(1)
        net.run(2 * SECOND)
        return net, a, w

    return build


@pytest.fixture
def crowd(net):
    """Hosts a, b, c attached at station 1, and p, a publisher, at 2; nobody is subscribed."""
    configure(net)
    hosts = [net.enrol(name) for name in "abc"]
    for host in hosts:
        host.arrive(1)
    p = net.enrol("p", 2)
    p.arrive(2)
    net.run(12 * SECOND)
    return (*hosts, p)


@pytest.fixture
def live_trio(net: Any) -> Any:
    """Hosts a, b, c attached at stations 1, 2, 3, long enough ago for live service."""
    hosts = [net.enrol(name, slot) for slot, name in enumerate("abc", start=1)]
    for slot, host in enumerate(hosts, start=1):
        host.arrive(slot)
    net.run(2 * SECOND)
    net.sent.clear()
    return hosts
