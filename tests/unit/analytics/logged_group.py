"""Real station and agent cores whose delivery logs are audited night by night."""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict

from roamcast.analytics.model.days import DAY
from roamcast.middleware.model.effects import Logged
from roamcast.middleware.model.host_frames import Uack
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.state.restatement import Restatement
from tests.unit.analytics import audit_events
from tests.unit.analytics.auditing import audit
from tests.unit.analytics.night_series import found, nights
from tests.unit.middleware.conftest import WALL
from tests.unit.middleware.failover.group import Group
from tests.unit.middleware.failover.operations import lose


def daily_segments(logs, midnights):
    """Return a segment for each station and day. A whole day passes at each of the times `midnights`."""

    def later(time):
        return time + DAY * bisect_right(midnights, time)

    made = []
    for slot, log in logs.items():
        prev = b""
        for day in range(len(midnights) + 1):
            rows = [
                (later(wall), event, (*values[:7], later(values[7]), *values[8:]) if event == "order" else values)
                for wall, event, values in log
                if bisect_right(midnights, wall) == day
            ]
            opened = (WALL // DAY + day) * DAY
            header = {"slot": slot, "id": f"s{slot}", "seq": day + 1, "prev": prev, "opened": opened}
            made.append(audit_events.segment(rows, header))
            made[-1].closed, prev = opened + DAY, made[-1].end
    return made


class LoggedGroup(Group):
    def __init__(self, *slots, **options):
        self.logs, self.midnights = defaultdict(list), []
        super().__init__(*slots, **options)

    def _perform(self, slot, effect):
        if isinstance(effect, Logged):
            self.logs[slot].append((WALL + self.now, effect.event, effect.values))
        super()._perform(slot, effect)

    def next_day(self):
        self.run(2 * SECOND)
        self.midnights.append(WALL + self.now + SECOND // 10)
        self.run(SECOND // 5)
        for slot, core in self.cores.items():
            restatement = Restatement()
            while not restatement.is_complete:
                for event in core.restate(restatement, 64):
                    self._perform(slot, event)

    def verdicts(self, lagging=0):
        """Return the verdict of each night, and then that of one run over all logs.

        The last segment of the station `lagging` closes with its last event, as if the next one were not uploaded.
        """
        self.run(3 * SECOND)
        segments = daily_segments(self.logs, self.midnights)
        for segment in [each for each in segments if each.header["slot"] == lagging][-1:]:
            segment.closed = self.logs[lagging][-1][0] + DAY * len(self.midnights)
        reports = [night.report for night in nights(segments, range(len(self.midnights) + 1))]
        return [report.verdict for report in (*reports, audit(segments))]

    def audited(self):
        """Return the kinds of each night's findings, and its inferred deliveries by reason."""
        self.run(3 * SECOND)
        return [
            (
                [kind for kind, _, _ in found(night)],
                {row["reason"]: row["count"] for row in night.report.workspace.fetch("inferred_counts")},
            )
            for night in nights(daily_segments(self.logs, self.midnights), range(len(self.midnights) + 1))
        ]


def resent_in_a_split_pair():
    """Return a pair and a host that had a message from the lost station, which the sender also gave to the other."""
    net = LoggedGroup(1, 2)
    a, w = net.attach(a=1, w=1)
    a.reach = {1}
    net.lose = lambda source, target, frame: source == 1
    net.run(12 * SECOND)  # both stations go on with one copy
    w.misses = (Uack,)
    w.send("twice in the log", "a")
    w.misses = ()
    w.move(2)
    net.wait_for(lambda: w.receipts.get(1) == "stored")
    w.send("later", "a")
    net.wait_for(lambda: "later" in a.got)
    net.run(2 * SECOND)
    lose(net, 1)
    a.move(2)
    net.run(30 * SECOND)
    return net, a
