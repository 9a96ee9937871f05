"""Three station cores with an absent host, for the tests of wake-up reports."""

from __future__ import annotations

from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.simulator.engine.items import decode_item
from roamcast.middleware.station.absence import AWAY_AFTER
from roamcast.mss_station.services.wakeup import next_report
from tests.unit.middleware.conftest import Net

INTERVAL = 300 * SECOND


def absence_of(net, slot, host):
    def read_expiry(*message):
        return decode_item(net._load(slot, *message)).expires

    absence = net.cores[slot].absences().of(host.number, net.now, read_expiry)
    return absence if absence and absence.absent_from <= net.now else None


class Scene:
    """Three stations, the writer `w` at station 1, and `bob`, who has left station 2."""

    def __init__(self, **settings):
        self.net = Net(1, 2, 3, **settings)
        self.writer, self.bob = self.net.enrol("w"), self.net.enrol("bob")
        self.writer.arrive(1)
        self.visit()
        self.last = None

    def visit(self, acknowledges=True):
        self.bob.attach(2)
        if acknowledges:
            self.bob.ack()
        self.bob.cut()
        self.net.run(AWAY_AFTER)

    def absence(self, slot=2):
        return absence_of(self.net, slot, self.bob)

    def waiting(self, slot=2):
        """Return None, "direct" or "other"."""
        absence = self.absence(slot)
        return ("direct" if absence.has_direct() else "other") if absence and absence.has_messages() else None

    def report(self):
        """Return the kind of the report that is due at station 2, and count it as made."""
        if (report := next_report(self.absence(), self.last, self.net.now, INTERVAL)) is None:
            return None
        self.last = report
        return "direct" if report.is_direct else "other"

    def responsible(self):
        return [
            slot
            for slot, core in self.net.cores.items()
            if core.absences().is_responsible(self.bob.number, self.net.now)
        ]
