"""Random histories of one sender with partitions, lost frames, crashes and moves, with and without a restore."""

from __future__ import annotations

from copy import deepcopy
from random import Random

from roamcast.middleware.model.host_frames import Data, DataRun, Uack, Welcome
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.failover.device import Device
from tests.unit.middleware.failover.group import Group, nothing

STEPS = 12
"""The steps before the backup, between it and the restore, and after that."""


class History:
    def __init__(self, seed):
        self.rng = rng = Random(seed)
        self.net = Group(1, 2, 3, copies=rng.choice((1, 2)))
        self.office, self.ada = self.net.attach(office=1, ada=rng.randint(1, 3))
        self.count = 0
        self.is_restored = False
        self.stored = set()
        """The bodies that have had the receipt `stored`."""
        self.office.tick = self.tick

    def tick(self, *call):
        office = self.office
        queued, office.receipts = dict(office.disk.outbox), {}
        Device.tick(office, *call)
        self.stored |= {queued[number][1].decode() for number, state in office.receipts.items() if state == "stored"}

    def run(self):
        for _ in range(self.rng.randint(0, STEPS)):
            self.rng.choice((self.send, self.send, self.send, self.move, self.boot, self.part, self.miss, self.wait))()

    def send(self):
        self.count += 1
        to = self.rng.choice(("ada", None))
        self.office.do(lambda core: core.submit(b"%d" % self.count, to, Kind.MAIL if to else Kind.BROADCAST))

    def move(self):
        self.office.move(self.rng.randint(1, 3))
        self.wait()

    def boot(self):
        self.office.reach = {slot := self.rng.randint(1, 3)}
        self.office.boot(slot)
        self.wait()

    def part(self):
        alone = self.rng.randint(0, 3)
        self.net.lose = (lambda source, target, frame: alone in (source, target)) if alone else nothing

    def miss(self):
        self.office.misses = self.rng.choice(((), (Data, DataRun), (Data, DataRun), (Uack,), (Welcome,)))

    def wait(self):
        self.net.run(self.rng.choice((0, 1, 4, 12)) * SECOND)

    def run_with_restore(self):
        self.run()
        backup = deepcopy(self.office.disk)
        self.part()
        self.run()
        self.office.disk, self.is_restored = backup, True
        self.boot()
        self.miss()
        self.run()

    def finish(self):
        self.office.reach = set(self.net.slots)
        self.office.misses, self.net.lose = (), nothing
        self.net.run(60 * SECOND)
        if self.is_restored:  # a former station logs its refusal of an old position
            self.net.faults[:] = [fault for fault in self.net.faults if getattr(fault, "code", "") != "bad-claim"]
        self.net.drain()
        return [body for body in self.ada.got if body.isdigit()]


def test_a_sender_that_is_never_restored_keeps_its_state(seed):
    for number in range(seed, seed + 10):
        history = History(number)
        history.run()
        history.run()
        assert history.finish() == [str(count + 1) for count in range(history.count)], number
        assert "StateLost" not in history.office.got, number


def test_every_stored_message_of_a_restored_sender_arrives(seed):
    for number in range(seed, seed + 10):
        history = History(number)
        history.run_with_restore()
        arrived = history.finish()
        assert history.stored <= set(arrived), number
