"""The findings that a failover leaves undecided (docs/internals/audit.md)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np

from roamcast.analytics.model import tables
from roamcast.analytics.model.columns import starts_of
from roamcast.analytics.model.history import History
from roamcast.analytics.model.tables import UNDECIDED, VIOLATION, Tables, is_change

DEPEND_ON_SUBSCRIPTIONS = frozenset({"missing", "causal", "claim_not_given", "not_subscribed"})
ALL_TOPICS = 0


def resent(history: History, names: Sequence[str]) -> list[dict[str, Any]]:
    """Return one `resent` finding for each host that has resent messages after a failover."""
    entries = history.all_sends[history.resent[history.all_sends]]
    findings = []
    for mine in np.split(entries, starts_of(history.client[entries]))[1:]:
        first = int(mine[0])
        client, numbers = int(history.client[first]), history.number[mine]
        count = len(np.unique(numbers))
        ids = " and ".join(map(history.name, sorted(mine[numbers == numbers[0]].tolist())))
        more = f", and {count - 1} more" if count > 1 else ""
        findings.append(
            {
                "kind": "resent",
                "severity": UNDECIDED,
                "client": client,
                "host": names[client],
                "count": count,
                "slot": history.slot[first],
                "n": history.n[first],
                "wall": history.wall[mine].max(),
                "witness": f"host {names[client]} resent its message {numbers[0]} ({ids}) after a failover{more}; the "
                "audit does not check the deliveries of resent messages",
            }
        )
    return findings


class UncertainTopics:
    """The subscriptions whose extent a failover has made uncertain.

    A resent SUB has two ids, and one station may have refused it. A station that the host has left unnoticed logs the
    end of a subscription in a session that is already over.
    """

    def __init__(self, history: History, made: Tables) -> None:
        self._history = history
        changes = np.flatnonzero(history.resent & is_change(history.kind))
        self._pairs = set(zip(history.client[changes].tolist(), history.addressee[changes].tolist(), strict=True))
        failed_over = tables.column(made["resumed"], "client")[tables.column(made["resumed"], "alone") != 0]
        client, topic = (tables.column(made["ended"], name) for name in ("client", "topic"))
        ends = np.isin(client, failed_over)
        self._pairs |= set(zip(client[ends].tolist(), topic[ends].tolist(), strict=True))

    def weighed(self, finding: dict[str, Any]) -> dict[str, Any]:
        """Return the finding, as undecided if it is a violation that depends on an uncertain subscription."""
        is_violation = finding.get("severity", VIOLATION) == VIOLATION
        if not (self._pairs and is_violation and finding["kind"] in DEPEND_ON_SUBSCRIPTIONS and self._covers(finding)):
            return finding
        reason = "; a failover leaves it uncertain whether the host was subscribed"
        return finding | {"severity": UNDECIDED, "witness": finding["witness"] + reason}

    def _covers(self, finding: Mapping[str, Any]) -> bool:
        history, client = self._history, int(finding.get("client", -1))
        message = int(history.find(np.array([finding["slot"]], np.int64), np.array([finding["n"]], np.int64))[0])
        if message < 0 or history.topic[message] < 0:
            return False
        return not self._pairs.isdisjoint({(client, int(history.addressee[message])), (client, ALL_TOPICS)})
