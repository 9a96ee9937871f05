"""Mutants of messages that expire."""

from __future__ import annotations

from tests.mutation.mutant import Edit, Mutant

MUTANTS = (
    Mutant(
        "lifetime_ignored",
        "A station stores a message without its expiry.",
        Edit("middleware/custody/uplink.py", "Uplink._expiry", "", "return 0"),
    ),
    Mutant(
        "expired_on_arrival",
        "A station regards every message with a lifetime as expired.",
        Edit("middleware/custody/uplink.py", "Uplink._expiry", "left > 1", "False"),
    ),
    Mutant(
        "lifetime_restarts",
        "A resend carries the whole lifetime instead of the remainder.",
        Edit("middleware/mobile_host/session.py", "Session._send_data", "end - self.now", "lifetimes[number].ttl"),
    ),
    Mutant(
        "sent_message_expires",
        "A message that may have reached a station gets the receipt `expired`.",
        Edit("middleware/mobile_host/outbox.py", "Outbox.expire", "number > self.highest_sent", "True"),
    ),
)
