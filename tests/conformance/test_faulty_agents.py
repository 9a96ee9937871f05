"""The suite fails agents with deliberate faults, each at the assertion that concerns the fault."""

import pytest

from tests.conformance import test_failover, test_packs, test_state
from tests.conformance.agents import ADAPTERS
from tests.conformance.host import Host
from tests.conformance.processes import PythonAdapter
from tests.conformance.scene import Scene, new_group

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def shared():
    with new_group(3) as group:
        yield group


@pytest.fixture
def launcher(fault):
    return PythonAdapter(ADAPTERS / "faulty_agent.py", fault)


@pytest.mark.parametrize(
    ("fault", "test", "failure"),
    [
        (
            "acknowledges-before-saving",
            test_state.test_an_acknowledgement_is_saved_before_the_call_returns,
            "acknowledgements survive a kill",
        ),
        (
            "sends-before-saving",
            test_state.test_a_message_is_saved_before_the_call_returns,
            "queued messages survive a kill",
        ),
    ],
    ids=["acknowledgement", "message"],
)
def test_an_agent_that_answers_before_saving_fails(scene: Scene, test, failure):
    with pytest.raises(AssertionError, match=failure):
        test(scene)


@pytest.mark.parametrize("fault", ["forgets-open-packs", "passes-a-pack-early"])
def test_an_agent_that_mistakes_its_place_in_a_pack_fails(scene: Scene):
    with pytest.raises(AssertionError, match="continues behind the acknowledged messages"):
        test_packs.test_a_killed_recipient_continues_within_a_pack(scene)


@pytest.mark.parametrize("fault", ["ignores-its-token"])
def test_an_agent_that_ignores_its_resume_token_fails(scene: Scene, monkeypatch):
    """It would wait until its station returns. The time limit is cut short once a station has told it to wait."""
    attached = Host.attached

    def impatiently(host, **options):
        host.wait(lambda: host.call("status")["waiting"] == "s1", "a station to make the host wait for s1")
        host.timeout_s = 3
        return attached(host, **options)

    monkeypatch.setattr(Host, "attached", impatiently)
    with pytest.raises(AssertionError, match="a session at another station than s1"):
        test_failover.test_a_host_carries_on_while_its_station_is_dead(scene)
