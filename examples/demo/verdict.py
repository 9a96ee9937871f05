"""The checker's data: messages, and the verdict on them."""

from __future__ import annotations

from dataclasses import dataclass, field

WITNESSES_MAX = 8


@dataclass(slots=True)
class Message:
    """One message, as recorded in its sender's log."""

    uid: str
    sender: int
    """The index of the sending host."""
    index: int
    """The position among the sender's messages, from 1."""
    to: str | None
    t: int
    topic: str = ""
    retain: bool = False
    fate: str = "doubt"
    """'sent', 'doubt' (killed inside the call, or receipt unknown), 'failed', 'refused', or 'lost'."""
    clock: list[int] = field(default_factory=list)
    """Per host, the number of its messages that happened before this one or are this one. Empty if unknown."""
    receipt: str = ""
    """The last state of its receipt; empty if the sending call did not return."""
    stored_at: int | None = None
    """The time at which the sender first saw the receipt `stored`."""

    @property
    def audience(self) -> str:
        """The recipients, in words."""
        return self.to or (f"topic {self.topic}" if self.topic else "all")

    def follows(self, first: dict[int, int]) -> bool:
        """Return whether this message is, or happened after, one of the messages `first` (sender -> index)."""
        return any(self.clock[sender] >= index for sender, index in first.items())


@dataclass(slots=True)
class Verdict:
    """The checker's result. Counts are (message, host) pairs; checker.py defines them."""

    messages: int = 0
    deliveries: int = 0
    lost: int = 0
    duplicated: int = 0
    out_of_order: int = 0
    unexpected: int = 0
    diverged: int = 0
    """Subscribers that end with an outdated retained message, plus messages with inconsistent timestamps."""
    unreported: int = 0
    """Revocations whose host never learned that its subscription had ended."""
    unexplained: int = 0
    """Discontinuity events and final receipts that none of the known losses explains."""
    missed: int = 0
    repeated: int = 0
    gaps: int = 0
    gone: int = 0
    """Lost with the only station that stored them; the sender has a `lost` receipt."""
    on_topics: int = 0
    """The part of `deliveries` that was on topics."""
    retained: dict[str, tuple[tuple[int, ...], str]] = field(default_factory=dict)
    """Topic -> the stamp and uid of the newest retained message that a host has received and no loss has discarded."""
    witnesses: list[str] = field(default_factory=list)
    latencies_us: dict[str, list[int]] = field(default_factory=dict)
    """Receiving host -> microseconds from sending to delivery, for each counted delivery."""

    @property
    def good(self) -> bool:
        """Whether there is no violation. A loss or repeat that was reported to the application is not one."""
        bad = self.lost + self.duplicated + self.out_of_order + self.unexpected + self.diverged + self.unreported
        return not bad + self.unexplained

    def line(self) -> str:
        """Return the verdict as one line."""
        text = f"lost {self.lost}, duplicated {self.duplicated}, out of order {self.out_of_order}"
        optional = {
            "unexpected": self.unexpected,
            "diverged": self.diverged,
            "unreported revocations": self.unreported,
            "unexplained notifications": self.unexplained,
            "missed after a notification": self.missed,
            "repeated after a notification": self.repeated,
            "lost with a station": self.gone,
        }
        return text + "".join(f", {label} {count}" for label, count in optional.items() if count)

    def witness(self, text: str) -> None:
        """Keep the description of a violation, up to WITNESSES_MAX of them."""
        if len(self.witnesses) < WITNESSES_MAX:
            self.witnesses.append(text)


@dataclass(slots=True)
class CheckState:
    """The tables that all parts of the checker read, and the verdict that they fill in."""

    hosts: list[str]
    messages: dict[str, Message] = field(default_factory=dict)
    sent_by: list[list[Message]] = field(default_factory=list)
    on_topic: dict[str, list[Message]] = field(default_factory=dict)
    verdict: Verdict = field(default_factory=Verdict)
