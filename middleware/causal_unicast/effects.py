"""The effects of `MailStation`.

The rule of `model.effects` applies: nothing after a `MailPersist` may reach a peer or the application before that write
is durable.
"""

from __future__ import annotations

from dataclasses import dataclass

from roamcast.middleware.model.effects import Notice, Reject
from roamcast.middleware.model.mail_records import InboxItem, MailFrame, MailWrite


@dataclass(slots=True)
class MailPersist:
    """Apply `writes` atomically, and make them durable before performing any later effect."""

    writes: tuple[MailWrite, ...]


@dataclass(slots=True)
class SendMail:
    """Send `frame` to the station `peer`. If that fails, drop it: mail is retransmitted and acknowledged again."""

    peer: int
    frame: MailFrame


@dataclass(slots=True)
class Arrived:
    """Offer the next inbox item to the application. After a start, get the backlog from `MailStation.unread`."""

    item: InboxItem


@dataclass(slots=True)
class MailLost:
    """Notify the application that the mail `numbers` to the removed station `to` is abandoned unacknowledged.

    This effect precedes the write that deletes the mail, so a crash in between repeats the notification.
    """

    to: int
    numbers: tuple[int, ...]


MailEffect = MailPersist | SendMail | Arrived | MailLost | Notice | Reject
