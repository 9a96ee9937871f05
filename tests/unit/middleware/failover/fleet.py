"""A group whose stations know a topic family, and the couriers that publish on its members."""

from __future__ import annotations

from roamcast.middleware.model.rows import FAMILIES_FROM
from roamcast.middleware.model.topics import Topic, Topics
from tests.unit.middleware.failover.group import Group
from tests.unit.middleware.membership.conftest import Membership

POS = 3 * FAMILIES_FROM
FLEET = 12


class Fleet(Membership, Group):
    """A group whose stations know the family pos.<host>."""

    topics = Topics([Topic(POS, "pos.<host>"), Topic(7, "pos.all")])

    def start(self, slot: int, linked: bool = True) -> None:
        super(Group, self).start(slot, linked)
        self.tick(slot, lambda core: core.set_topics(self.topics))

    def deliver(self) -> None:
        """Also run the ticks that stations ask for at once."""
        super().deliver()
        while due := [slot for slot, core in self.cores.items() if core.places.has_work]:
            for slot in due:
                self.tick(slot)
            super().deliver()

    def configure(self, *topics: Topic, presence: bool = False) -> None:
        self.topics = Topics(topics, presence=presence, before=self.topics)
        for slot in self.cores:
            self.tick(slot, lambda core: core.set_topics(self.topics))
        self.deliver()

    def couriers(self, count: int = FLEET) -> list:
        """Attach hosts at station 3. Each retains its own name."""
        hosts = self.attach(**{f"c{index}": 3 for index in range(count)})
        for host in hosts:
            report(host, host.name, retain=True)
        return hosts


def report(host, body: str, *, retain: bool = False) -> None:
    host.publish(body, f"pos.{host.name}", retain=retain)
