"""Frames of station mail on the station link.

The core (`causal_unicast`) handles single `Mail` and `MailAcks` frames. The driver batches mail into `MailBatch`, and
uses `MailQuery` and `MailNone` to delay a retirement until no peer has mail left for the retiring station.
"""

from __future__ import annotations

from dataclasses import dataclass

from roamcast.middleware.model.mail_records import Mail, MailAcks


@dataclass(slots=True, frozen=True)
class MailBatch:
    """Station mail from the station `src` to the station `dst`, in the order of processing."""

    src: int
    dst: int
    mails: tuple[Mail, ...]


@dataclass(slots=True, frozen=True)
class MailQuery:
    """Retiring station to a peer: asks whether the peer has unacknowledged mail for it."""


@dataclass(slots=True, frozen=True)
class MailNone:
    """The answer to `MailQuery`: all mail is acknowledged, and the sender accepts no more for the retiring station."""


MailLinkFrame = MailBatch | MailAcks | MailQuery | MailNone
