"""Mutants of the agent core."""

from __future__ import annotations

from tests.mutation.mutant import Edit, Mutant

MUTANTS = (
    Mutant(
        "msg_before_welcome",
        "A MSG frame is accepted before the WELCOME of its session.",
        Edit(
            "middleware/mobile_host/core.py",
            "AgentCore.receive",
            "if attachment.phase is Phase.ATTACHING:\n    attachment.frame_received()",
            "...\n"
            "if isinstance(frame, Msg) and self._attachment.phase is not Phase.OPEN:\n"
            "    self._session.inbox.position = frame.prev\n"
            "    self._session.receive_messages(frame)\n"
            "    return",
        ),
    ),
    Mutant(
        "epoch_late",
        "A new epoch is not saved before its HELLO is sent.",
        Edit(
            "middleware/mobile_host/effect_buffer.py",
            "EffectBuffer.flush",
            "epoch != self._epoch",
            "epoch != self._epoch and self._facts",
        ),
    ),
    Mutant(
        "number_late",
        "A message and its sequence number are saved after DATA is sent.",
        Edit(
            "middleware/mobile_host/effect_buffer.py",
            "EffectBuffer.flush",
            "return [Save(facts), *effects]",
            "late = tuple(fact for fact in facts if type(fact).__name__ == 'Queued')\n"
            "first = tuple(fact for fact in facts if type(fact).__name__ != 'Queued')\n"
            "return [*([Save(first)] if first else []), *effects, *([Save(late)] if late else [])]",
        ),
    ),
    Mutant(
        "welcome_late",
        "A WELCOME is saved after it is acknowledged.",
        Edit(
            "middleware/mobile_host/effect_buffer.py",
            "EffectBuffer.flush",
            "return [Save(facts), *effects]",
            "late = tuple(fact for fact in facts if type(fact).__name__ == 'Welcomed')\n"
            "first = tuple(fact for fact in facts if type(fact).__name__ != 'Welcomed')\n"
            "return [*([Save(first)] if first else []), *effects, *([Save(late)] if late else [])]",
        ),
    ),
    Mutant(
        "cursor_late",
        "The acknowledged position is saved after it is reported.",
        Edit(
            "middleware/mobile_host/effect_buffer.py",
            "EffectBuffer.flush",
            "return [Save(facts), *effects]",
            "late = tuple(fact for fact in facts if type(fact).__name__ == 'Acked')\n"
            "first = tuple(fact for fact in facts if type(fact).__name__ != 'Acked')\n"
            "return [*([Save(first)] if first else []), *effects, *([Save(late)] if late else [])]",
        ),
    ),
    Mutant(
        "buffer_kept",
        "Messages that the application has not yet received survive a re-attach and are delivered twice.",
        Edit("middleware/mobile_host/inbox.py", "Inbox._outlives_session", "", "return True"),
    ),
    Mutant(
        "delivered_forgotten",
        "Delivered but unacknowledged messages are forgotten at a re-attach.",
        Edit("middleware/mobile_host/inbox.py", "Inbox.open", "self._delivered", "()"),
    ),
    Mutant(
        "end_not_saved",
        "The end of a subscription is not saved before the WELCOME that reports it is acknowledged.",
        Edit("middleware/mobile_host/inbox.py", "Inbox.end_subscriptions", "fact is not None", "False"),
    ),
    Mutant(
        "live_age",
        "The time that a live message spent in buffers does not count towards its deadline.",
        Edit("middleware/mobile_host/inbox.py", "Inbox.put_live", "self._age.observe(now, at)", "0"),
    ),
    Mutant(
        "retained_not_awaited",
        "The acknowledged position passes a subscription before its retained message is acknowledged.",
        Edit(
            "middleware/mobile_host/inbox.py", "Inbox.advance", "queue[0].settled", "queue[0].settled or queue[0].acked"
        ),
    ),
    Mutant(
        "late_ack_lost",
        "An acknowledgement for a message of an earlier session is discarded.",
        Edit("middleware/mobile_host/inbox.py", "Inbox._ack_late", "", "return"),
    ),
    Mutant(
        "prev_ignored",
        "A gap before a MSG frame goes unnoticed.",
        Edit("middleware/mobile_host/session.py", "Session.receive_messages", "frame.prev != inbox.position", "False"),
    ),
    Mutant(
        "live_last",
        "A gap before a live message goes unnoticed.",
        Edit(
            "middleware/mobile_host/session.py", "Session._receive_live", "frame.last != self.inbox.position", "False"
        ),
    ),
    Mutant(
        "impatient",
        "The time for the answer to HELLO stays the same although no station has answered within it.",
        Edit("middleware/mobile_host/attachment.py", "Attachment.restart_timeout", "self.is_established", "False"),
    ),
    Mutant(
        "own_not_dropped",
        "A message stays in the outbox after it has appeared in the host's own stream.",
        Edit(
            "middleware/mobile_host/session.py",
            "Session._own_message_received",
            "self._accepted(item.number, (item.slot, item.n))",
            "pass",
        ),
    ),
    Mutant(
        "seen_not_saved",
        "The vector of received messages is not saved before it is reported in SEEN.",
        Edit(
            "middleware/mobile_host/session.py",
            "Session.flush",
            "Acked(inbox.last_epoch, cursor, tuple(inbox.covered_late), seen)",
            "Acked(inbox.last_epoch, cursor, tuple(inbox.covered_late), ())",
        ),
    ),
)
