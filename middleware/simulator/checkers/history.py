"""The delivery checker's records of messages and of host identities."""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(slots=True)
class Sent:
    """One message, as its sender's application knows it."""

    label: str
    host: str
    to: str | None
    """The addressee, or None for a broadcast or topic message. For a subscription change, the sender itself."""
    known: bool | None
    """The expected outcome.

    True: all stations know the addressee, or that the sender may send on the topic. False: the addressee does not exist
    or the sender lacks permission, so the message must be refused. None: either outcome is allowed.
    """
    time: int
    sender: int
    """Number of the sender's identity."""
    index: int
    """Position among the messages of that identity, from 1."""
    past: dict[int, int]
    """Causal past: identity number -> how many of its messages happened before this one."""
    stored: bool = False
    """Whether the sender has received the receipt "stored"."""
    delivered_to_any: bool = False
    refused: bool = False
    refused_by: object = None
    has_refusal: bool = False
    """Whether the sender has received the receipt "refused". Unlike `refused`, it is also set for a subscription."""
    unknown: bool = False
    """Whether the sender has received the receipt "unknown"."""
    lost: bool = False
    """Whether the sender has received the receipt "lost"."""
    forgotten: bool = False
    """Whether the sender's process has restarted since, so that nobody holds the receipt."""
    topic: str | None = None
    kind: str = "send"
    """"send", "retain", "sub" or "unsub"."""
    expires: int = 0
    """The end of its lifetime; 0 if it has none."""
    is_unsent: bool = False
    """Whether the sender has received the receipt "expired"."""


@dataclass(slots=True)
class Identity:
    """The history of one identity (incarnation) of a host, as its application saw it."""

    host: str
    number: int
    excused_before: int
    """Messages sent before this time may be missing: the host was not yet a member, or a gap was reported."""
    past: dict[int, int] = field(default_factory=dict)
    """Causal past: identity number -> how many of its messages this identity has seen, directly or not."""
    delivered: dict[str, bool] = field(default_factory=dict)
    """Label of each delivered message -> whether its acknowledgement is durable."""
    delivered_at: dict[str, int] = field(default_factory=dict)
    passed: dict[int, int] = field(default_factory=dict)
    """Identity number -> how many of its messages are known to be delivered or excused here."""
    skipped: dict[str, str] = field(default_factory=dict)
    """Label of each excused message -> label of the delivered message that follows it."""
    log: list[tuple[str, str]] = field(default_factory=list)
    """Program order: ("sent" or "delivered", label)."""
    inherited: frozenset[str] = frozenset()
    """Messages that earlier identities acknowledged. They need not be delivered again."""
    first: bool = True
    """Whether this is the identity that was enrolled."""
    last_gap: int = 0
    """Time of the last reported gap."""
    joining: bool = False
    """Whether this is a new identity after a gap. It is a member from some time before its next delivery or receipt."""
