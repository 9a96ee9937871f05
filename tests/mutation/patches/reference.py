"""Mutants of the simulator's reference protocols."""

from __future__ import annotations

from tests.mutation.mutant import Edit, Mutant

MUTANTS = (
    Mutant(
        "closed_uses_ack",
        "An element reports the end of a closed stream as what it acknowledges, not what it has stored.",
        Edit(
            "middleware/simulator/reference/lop/element.py",
            "Element._build_claims",
            "self.closings.report()",
            "tuple((element, self.ack(element)) for element in sorted(self.roster.closed))",
        ),
    ),
    Mutant(
        "closed_frozen",
        "The end of a closed stream never falls, even if the only holder of its last entry is closed too.",
        Edit(
            "middleware/simulator/reference/lop/element.py",
            "Element._recount",
            "self.closings.end_of(element)",
            "max(self.known[element], self.closings.end_of(element))",
        ),
    ),
    Mutant(
        "untagged_claims",
        "Only full CLAIMS frames carry the tags of joining elements.",
        Edit(
            "middleware/simulator/reference/lop/element.py",
            "Element._build_claims",
            "self.closings.unconfirmed()",
            "self.closings.unconfirmed() if is_full else ()",
        ),
    ),
    Mutant(
        "relay_all",
        "A gateway relays the relays of other gateways.",
        Edit(
            "middleware/simulator/reference/lop/gateway.py",
            "SubGateway._on_stored",
            "item.slot in self.roster.stations",
            "item.slot in self.roster.stations or stream != self.own",
        ),
    ),
    Mutant(
        "takeover_early",
        "A standby gateway sends before the stream of the closed gateway has ended everywhere.",
        Edit(
            "middleware/simulator/reference/lop/gateway.py",
            "SubGateway.may_send",
            "self.closings.is_everywhere(active)",
            "True",
        ),
    ),
    Mutant(
        "stranded_lost",
        "Entries of a closed station that only other clusters have are not returned to its cluster.",
        Edit("middleware/simulator/reference/lop/gateway.py", "SubGateway.return_stranded", "", "return False"),
    ),
    Mutant(
        "gw_window_global",
        "The relay window waits for stability in all clusters.",
        Edit(
            "middleware/simulator/reference/lop/gateway.py",
            "SubGateway.pump",
            "self.minimum_of_reachable(self.own, now)",
            "self.stable_claims.minima[self.own]",
        ),
    ),
    Mutant(
        "own_ack_immediate",
        "A gateway acknowledges its own relay before the home cluster has the entry.",
        Edit(
            "middleware/simulator/reference/lop/gateway.py",
            "SubGateway._withheld",
            "",
            "if stream == self.own:\n    return value",
        ),
    ),
    Mutant(
        "standby_unheld",
        "A standby gateway does not withhold acknowledgements as the active gateway does.",
        Edit(
            "middleware/simulator/reference/lop/gateway.py",
            "SubGateway._withheld",
            "",
            "if self._active is not None:\n    return value",
        ),
    ),
    Mutant(
        "mincal_all",
        "A gateway waits for other gateways as well as for stations.",
        Edit(
            "middleware/simulator/reference/lop/gateway.py",
            "SubGateway.minimum_of_stations",
            "",
            "return min(row[stream] for row in self.accepted.rows.values())",
        ),
    ),
    Mutant(
        "gack_on_receipt",
        "A gateway acknowledges an entry before the stations of the other clusters have it.",
        Edit(
            "middleware/simulator/reference/lop/gateway.py",
            "SubGateway.count",
            "self.minimum_of_stations",
            "lambda stream: self.table.streams[stream].stored",
        ),
    ),
    Mutant(
        "own_ack_local",
        "A gateway counts an entry as stored in its home cluster without waiting for the other gateways.",
        Edit(
            "middleware/simulator/reference/lop/gateway.py",
            "SubGateway.count",
            "self.stable.__getitem__",
            "self.minimum_of_stations",
        ),
    ),
    Mutant(
        "no_lift",
        "The stability level of a station skips entries that arrive through another stream.",
        Edit("middleware/simulator/reference/lop/levels.py", "Levels._mark", "prefix.mark(n)", "prefix.count = n"),
    ),
    Mutant(
        "no_recovery",
        "A recovering node does not send its item to the other nodes.",
        Edit("middleware/simulator/reference/single_item.py", "SingleItemNode.__init__", "list(self._others)", "[]"),
    ),
    Mutant(
        "fixed_order",
        "Nodes are contacted in a fixed order instead of least recently contacted first.",
        Edit(
            "middleware/simulator/reference/single_item.py",
            "SingleItemNode._distribute",
            "self._others.remove(dst)\nself._others.append(dst)",
            "pass",
        ),
    ),
    Mutant(
        "range_late",
        "Destinations that are added during a pass are discarded at its end.",
        Edit("middleware/simulator/reference/single_item.py", "SingleItemNode._distribute", "self._range = []", "pass"),
        Edit(
            "middleware/simulator/reference/single_item.py",
            "SingleItemNode._distribute",
            "for dst in destinations:\n"
            "    if self.queue and (yield from self._process_queue()) is Result.UPDATED:\n"
            "        return\n"
            "    yield Send(self.myinfo, dst)\n"
            "    self._others.remove(dst)\n"
            "    self._others.append(dst)",
            "...\nself._range = []",
        ),
    ),
    Mutant(
        "single_item_raw_clock",
        "An update takes its timestamp from the clock alone, even if the stored item is later.",
        Edit(
            "middleware/simulator/reference/single_item.py",
            "SingleItemNode._stamped",
            "max(mes.stamp, self.myinfo.stamp + 1)",
            "mes.stamp",
        ),
    ),
    Mutant(
        "stamp_alone",
        "Updates with equal timestamps are not ordered by their authors.",
        Edit("middleware/simulator/reference/single_item.py", "SingleItemNode._age", "mes.src_node", "0"),
    ),
    Mutant(
        "no_relay",
        "A node does not relay an update that it has received.",
        Edit("middleware/simulator/reference/single_item.py", "SingleItemNode._after_update", "", "return []"),
    ),
    Mutant(
        "sender_told",
        "An update is also relayed back to its sender.",
        Edit(
            "middleware/simulator/reference/single_item.py",
            "SingleItemNode._after_update",
            "node != entry.sender",
            "True",
        ),
    ),
    Mutant(
        "source_left_out",
        "An update is never sent to its author, even if the author has lost it.",
        Edit(
            "middleware/simulator/reference/single_item.py",
            "SingleItemNode._after_update",
            "node != entry.sender",
            "node not in (entry.sender, entry.mes.src_node)",
        ),
        Edit(
            "middleware/simulator/reference/single_item.py",
            "SingleItemNode._process_queue",
            "self._age(entry.mes) < self._age(self.myinfo)",
            "self._age(entry.mes) < self._age(self.myinfo) and result is not Result.UPDATED",
        ),
    ),
    Mutant(
        "no_answer",
        "A node that sends an older item does not get the newer one in reply.",
        Edit(
            "middleware/simulator/reference/single_item.py",
            "SingleItemNode._process_queue",
            "self._age(entry.mes) < self._age(self.myinfo)",
            "False",
        ),
    ),
    Mutant(
        "not_loaded",
        "A restarted node does not load its stored item.",
        Edit(
            "middleware/simulator/scenarios/lan/single_item_run.py",
            "SingleItemRun._start",
            "node.stored[-1][1]",
            "INITIAL",
        ),
    ),
)
