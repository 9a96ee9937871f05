"""The behaviour of a simulated application, and the in-memory form of its agent's state file."""

from __future__ import annotations

from dataclasses import dataclass

from roamcast.middleware.mobile_host.state import AgentImage, Fact
from roamcast.middleware.model.rows import Kind

STATES = {Kind.SUB: "subscribed", Kind.UNSUB: "unsubscribed", Kind.NOSUB: "refused"}
"""The names under which subscription changes are reported to the checker."""


@dataclass(slots=True)
class Behaviour:
    """Parameters for consuming and acknowledging messages. Times are microseconds."""

    take_max: int = 1_000
    """Maximum number of events consumed in one batch."""
    take_gap: int = 0
    """Pause after a full batch."""
    lag: int = 0
    """Number of messages that are left unacknowledged."""
    ack_delay: int = 0
    """Maximum time for which they are left unacknowledged."""
    kill_per_effect: float = 0.0
    """Probability that the process is killed before each effect."""


def apply_facts(image: AgentImage, facts: tuple[Fact, ...]) -> None:
    """Apply the facts of a `Save` effect to the image."""
    for fact in facts:
        image.apply(fact)


def copy_image(image: AgentImage) -> AgentImage:
    """Return a copy, built from the facts that a compacted state file would hold."""
    copy = AgentImage()
    apply_facts(copy, image.snapshot())
    return copy
