"""The delivery rules of Manabe et al. (section 3.3) as published, with each of their errors selectable.

Of two s-records for the same (sender, receiver) the newer is kept, even where the paper's sets would hold both.
"""

from __future__ import annotations

from collections.abc import Mapping

from roamcast.middleware.causal_unicast.rules import Rules
from roamcast.middleware.model.mail_records import Key, Mail

FAULTS: dict[str, str] = {
    "F1": "V is merged before rules 1 to 3, so rule 3 holds for every record that is new here",
    "F2": "rules 2 and 3 see only what rule 1 leaves, so a record that both sides have is deleted from both",
    "F3": "only records of the mail's own sender are waited for",
    "F4": "held mail is examined only after delivering mail that has a record to wait for",
    "F5": "rules 1 to 3 are not applied to mail without such a record",
}
"""Name -> description of each error. See docs/internals/causal-unicast.md."""

LITERAL = frozenset(FAULTS)
"""All errors: the text as published."""


class PaperText(Rules):
    """The published rules with the errors in `faults`. Without any, they are the corrected rules, on sets."""

    waits_for_held = False

    def __init__(self, faults: frozenset[str]) -> None:
        self._faults = faults

    def awaited(self, mail: Mail) -> list[tuple[int, int]]:
        """Return the s-records that decide between the paper's cases (i) and (ii)."""
        found = super().awaited(mail)
        return [record for record in found if record[0] == mail.src] if "F3" in self._faults else found

    def rechecks_held(self, mail: Mail) -> bool:
        """Return whether held mail is examined after delivering `mail`, at the end of case (i)."""
        return "F4" not in self._faults or bool(self.awaited(mail))

    def merge(
        self, counts: Mapping[int, int], records: Mapping[Key, int], mail: Mail, attached: Mapping[Key, int]
    ) -> dict[Key, int]:
        """Apply rules 1 to 3, add the remainder of R(m) to R, and return the changed records."""
        own = set(records.items())
        carried = set(attached.items())
        if "F5" not in self._faults or self.awaited(mail):
            own, carried = self._after_rules(counts, records, mail, attached)
        after: dict[Key, int] = {}
        for key, number in [*own, *carried]:
            after[key] = max(number, after.get(key, 0))
        keys = {**records, **attached}
        return {key: after.get(key, 0) for key in keys if after.get(key, 0) != records.get(key, 0)}

    def _after_rules(
        self, counts: Mapping[int, int], records: Mapping[Key, int], mail: Mail, attached: Mapping[Key, int]
    ) -> tuple[set[tuple[Key, int]], set[tuple[Key, int]]]:
        """Return R and R(m) after the three rules."""
        vector = dict(mail.vector)
        known = dict(counts)
        if "F1" in self._faults:
            known.update((slot, count) for slot, count in mail.vector if count > counts.get(slot, 0))
        both = records.keys() & attached.keys()
        first_own = {key for key in both if records[key] < attached[key]}
        own = {(key, number) for key, number in records.items() if key not in first_own}
        carried = {(key, number) for key, number in attached.items() if key not in both - first_own}
        seen_own = set(records.items())
        seen_carried = set(attached.items())
        if "F2" in self._faults:
            seen_own = own
            seen_carried = carried
        second = {one for one in own - seen_carried if one[1] <= vector.get(one[0][0], 0)}
        if "F2" in self._faults:
            seen_own = own - second
        third = {one for one in carried - seen_own if one[1] <= known.get(one[0][0], 0)}
        return own - second, carried - third
