"""The dispatcher's logic: it enrols phones, assigns jobs, and follows replies, positions and presence."""

from __future__ import annotations

import asyncio
import re
import secrets
import time
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Protocol

from courier_app.actions import Actions
from courier_app.jobs import DISPATCHER, NEXT_STATES, Job, JobStore
from courier_app.positions import Position

from roamcast.mh_agent import AsyncAgent, Event, Live, Message, Presence, StateLost, Subscription
from roamcast.mss_station import Admin, ControlError, UsageError

POSITIONS: Final = "pos.<host>"
CODE_LETTERS: Final = "ABCDEFGHJKLMNPQRSTUVWXYZ23456789"
CODE_LIFETIME_S: Final = 3600
OFFER_TTL_S: Final = 600
"""A phone that returns later than this does not get the job, which somebody else may have done by then."""
WAKE_POLL_S: Final = 1.0


class Refused(Exception):
    """A request was refused. The message is for the user."""


class Unavailable(Exception):
    """A request cannot be served at present. The message is for the user."""


@dataclass
class Courier:
    """The dispatcher's knowledge of one courier."""

    online: bool = False
    """Whether the phone is attached to a station."""
    stamp: tuple[int, int] = (0, 0)
    """The stamp of the newest presence event."""
    position: Position | None = None


class Dispatching(Protocol):
    """The part of a dispatcher that the web server uses. Its calls raise Refused or Unavailable."""

    couriers: dict[str, Courier]
    to_wake: set[str]
    """The absent couriers for whom a job waits."""

    async def invite(self, name: str) -> str:
        """Return a code with which one phone can enrol as `name`."""

    async def enrol(self, code: str, public_key: str) -> str:
        """Return the credential for a phone's key."""

    async def assign(self, courier: str, text: str) -> None:
        """Offer a job."""

    async def jobs(self) -> list[tuple[Job, str]]:
        """Return each job with the state of its offer, or "" once it is answered."""


def new_code(name: str) -> str:
    """Return an enrolment code. Raises Refused if no courier can have this name."""
    if not re.fullmatch(r"[a-z][a-z0-9-]{0,31}", name):
        raise Refused("Use up to 32 small letters, digits and hyphens, starting with a letter.")
    if name == DISPATCHER:
        raise Refused(f"The name {name} is taken. Choose another.")
    return "".join(secrets.choice(CODE_LETTERS) for _ in range(10))


class Dispatcher:
    """The dispatcher as one process with its own files, from `open_dispatcher`."""

    def __init__(self, admin: Admin, agent: AsyncAgent, store: JobStore) -> None:
        self.couriers: dict[str, Courier] = defaultdict(Courier)
        self.to_wake: set[str] = set()
        self.offers = Actions(store, self._send_offer)
        self._admin = admin
        self._agent = agent
        self._store = store
        self._codes: dict[str, tuple[str, float]] = {}

    async def invite(self, name: str) -> str:
        """Return a code with which one phone can enrol as `name`. Raises Refused."""
        code = new_code(name)
        if name in self.couriers:
            raise Refused(f"The name {name} is taken. Choose another.")
        self._codes[code] = (name, time.monotonic() + CODE_LIFETIME_S)
        return code

    async def enrol(self, code: str, public_key: str) -> str:
        """Return the credential for a phone's key. Once a code is used, it works only with that key. Raises Refused."""
        name, expiry = self._codes.get(code.strip().upper(), ("", 0.0))
        if not name or time.monotonic() > expiry:
            raise Refused("The code is wrong or has expired.")
        try:
            enrolment = await asyncio.to_thread(self._admin.hosts.enrol, name, public_key=public_key)
        except UsageError as error:
            raise Refused("The code is used, or the key is invalid.") from error
        self.couriers.setdefault(name, Courier())
        return enrolment.credential

    async def assign(self, courier: str, text: str) -> None:
        """Offer a job, which waits at the station for a while if the phone is away. Raises Refused."""
        if courier not in self.couriers or not text.strip():
            raise Refused("Describe the job, and send it to an enrolled courier.")
        await self.offers.perform(courier, text, time.time() + OFFER_TTL_S)

    async def _send_offer(self, key: str, courier: str, text: str, expiry: float) -> None:
        ttl = max(expiry - time.time(), 1e-6)  # a restart does not prolong the offer
        receipt = await self._agent.send(courier, text, headers={"type": "job"}, ttl=ttl, idempotency_key=key)
        assert receipt.key is not None  # only live messages have none
        self._store.add(receipt.key, courier, text)
        self._store.expire_at(receipt.key, expiry)

    async def jobs(self) -> list[tuple[Job, str]]:
        """Return each job with the state of its receipt, or "" once it is answered."""
        expired = self._store.expired(time.time())  # a stored message's receipt does not report that

        async def state(job: Job) -> str:
            return "expired" if job.key in expired else (await self._agent.receipt(job.key)).state

        return [(job, "" if job.reply else await state(job)) for job in self._store.all()]

    async def follow(self) -> None:
        """Receive until the agent is closed."""
        await self._subscribe()
        async for event in self._agent:
            await self._handle(event)
            await self._agent.ack(event)

    async def watch_sleepers(self) -> None:
        """Keep `to_wake` current. A real backend sends these phones a push notification."""
        while True:
            try:
                waiting = await asyncio.to_thread(self._admin.hosts.waiting)
            except ControlError:  # the station is restarting
                waiting = ()
            self.to_wake = {host.name for host in waiting if host.direct}
            await asyncio.sleep(WAKE_POLL_S)

    async def _subscribe(self) -> None:
        await self._agent.subscribe("pos.*")
        await self._agent.subscribe(Presence.topic("*"))

    async def _handle(self, event: Event) -> None:
        match event:
            case Message(in_reply_to=key, headers={"state": state}) if key and state in NEXT_STATES:
                async with self.offers.sending:  # a fast reply must wait until its job is saved
                    self._store.answer(key, event.sender, state, event.body.decode(errors="replace"), event.key)
            case Live() if event.topic == f"pos.{event.sender}":
                self.couriers[event.sender].position = Position.decode(event.body)
            case Presence() if event.host != DISPATCHER:
                courier = self.couriers[event.host]
                if event.stamp >= courier.stamp:
                    courier.online, courier.stamp = event.online, event.stamp
            case StateLost() | Subscription(state="ended"):
                await self._subscribe()


def prepare_group(admin: Admin, folder: Path) -> Path:
    """Create the dispatcher's host and topics if necessary, and return its credential in `folder`."""
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    credential = folder / "dispatcher.toml"
    admin.hosts.enrol(DISPATCHER, out=credential, groups=["backend"])  # all rights; a courier has only its grants
    admin.settings.set("presence", True)
    if all(topic.name != POSITIONS for topic in admin.topics.list()):
        admin.topics.add(POSITIONS, send=["*"], receive=[DISPATCHER])  # couriers cannot follow each other
    return credential


@asynccontextmanager
async def open_dispatcher(admin: Admin, folder: Path) -> AsyncIterator[Dispatcher]:
    """Prepare the group, and run a dispatcher with its files in `folder` while the block lasts."""
    credential = prepare_group(admin, folder)
    with closing(JobStore(folder / "jobs.db")) as store:
        # A backend has no battery to save, and a short ping lets it notice a silent station while it is idle.
        async with AsyncAgent(credential, acknowledge="manual", ping_idle=5) as agent, asyncio.TaskGroup() as group:
            dispatcher = Dispatcher(admin, agent, store)
            dispatcher.couriers.update({host.name: Courier() for host in admin.hosts.list() if host.name != DISPATCHER})
            await dispatcher.offers.start()
            tasks = [group.create_task(dispatcher.follow()), group.create_task(dispatcher.watch_sleepers())]
            yield dispatcher
            for task in tasks:
                task.cancel()
