"""Validation of incoming live messages. A message that violates the protocol is rejected before any part is used."""

from __future__ import annotations

from collections.abc import Collection

from roamcast.middleware.delta_causal.messages import STAMP_MAX, LiveMessage
from roamcast.middleware.delta_causal.settings import LiveSettings, Rule
from roamcast.middleware.model.live_past import Past

Fault = tuple[str, str]
"""(reason code, explanation)."""


def fault_of(
    message: LiveMessage, sender: int, own: int, known: Collection[int], settings: LiveSettings
) -> Fault | None:
    """Return the reason to reject `message`, or None. `known` holds the slots of all current and removed stations."""
    if message.src != sender:
        return "live-foreign", f"a message of station {message.src} from station {sender}"
    if not message.is_to(own):
        return "live-misdirected", f"a message to {message.destinations}"
    if not 1 <= message.stamp <= STAMP_MAX or message.delta < 1:
        return "live-stamp", f"stamp {message.stamp}, delta {message.delta}"
    if len(message.body) > settings.body_bytes_max:
        return "live-too-large", f"a body of {len(message.body)} bytes"
    if message.past.size > settings.tag_entries_max or len(message.past.each) > len(known):
        return "live-tag", f"{message.past.size} entries in {len(message.past.each)} lists"
    for slot in (*message.past.each, *(message.destinations or ())):
        if slot not in known:
            return "live-unknown-slot", f"slot {slot} is not known here"
    for past in (message.past.rest, *message.past.each.values()):
        if fault := _list_fault(past, message, known, settings.rule is Rule.HORIZON):
            return fault
    return None


def _list_fault(past: Past, message: LiveMessage, known: Collection[int], one_per_sender: bool) -> Fault | None:
    """Check that the entries ascend, are newer than the horizon, and had not expired when the message was sent."""
    horizon = past.horizon
    if horizon and not message.stamp - message.delta <= horizon < message.stamp:
        return "live-tag", f"horizon {horizon} in message {message.stamp}"
    oldest = max(horizon + 1, message.stamp - message.delta)
    senders = set()
    previous = (0, 0)
    for entry in past.entries:
        stamp, sender = entry
        if not oldest <= stamp < message.stamp or entry <= previous:
            return "live-tag", f"entry {entry} after {previous} in message {message.stamp}"
        if sender not in known:
            return "live-unknown-slot", f"slot {sender} is not known here"
        senders.add(sender)
        previous = entry
    if one_per_sender and len(senders) < len(past.entries):
        return "live-tag", "two entries of one sender"
    return None
