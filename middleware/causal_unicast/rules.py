"""The s-record rules of Manabe et al., section 3.3, with the corrections listed in docs/internals/causal-unicast.md.

R holds at most one s-record per (sender, receiver): the newest. A receiver delivers each sender's mail in order, so
that record implies the earlier ones.

Every rule preserves this invariant: each undelivered mail in this station's causal past has an s-record in R, or a
causally later mail to the same receiver has one.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from roamcast.middleware.model.mail_records import Key, Mail


class Rules:
    """The rules that stations use. Tests substitute the rules as published, to show the effects of their errors."""

    waits_for_held = True
    """True if mail also waits for all held mail that its vector covers, with or without an s-record."""

    def awaited(self, mail: Mail) -> list[tuple[int, int]]:
        """Return (sender, number) of every s-record in `mail` that is addressed to its receiver, from any sender."""
        return [(sender, number) for sender, receiver, number in mail.records if receiver == mail.dst]

    def rechecks_held(self, mail: Mail) -> bool:
        """Return whether to re-examine held mail after delivering `mail`. Anything but always can leave mail stuck."""
        return True

    def merge(
        self, counts: Mapping[int, int], records: Mapping[Key, int], mail: Mail, attached: Mapping[Key, int]
    ) -> dict[Key, int]:
        """Return the changes to R that the delivery of `mail` causes. The number 0 deletes an s-record.

        Args:
            counts: V before the delivery.
            records: R before the delivery.
            mail: the delivered mail.
            attached: its s-records, without those that involve removed stations.
        """
        changes = {}
        vector = dict(mail.vector)
        for key in {**records, **attached}:
            sender = key[0]
            local = records.get(key, 0)
            carried = attached.get(key, 0)
            if local > carried:
                if local <= vector.get(sender, 0):  # the mail covers it without a record, so it was delivered
                    changes[key] = 0
            elif carried > local:
                if carried > counts.get(sender, 0):  # new to this station
                    changes[key] = carried
                elif local:  # V covers it without a record, so it was delivered, and so was the older local one
                    changes[key] = 0
        return changes


def superseded(records: Mapping[Key, int], attached: Iterable[tuple[int, int, int]], receiver: int) -> list[Key]:
    """Return the s-records that mail to `receiver` with the header `attached` makes redundant.

    The receiver delivers that mail after all of them, and whatever follows the mail carries its s-record.
    """
    return [
        (sender, to) for sender, to, number in attached if to == receiver and 0 < records.get((sender, to), 0) <= number
    ]
