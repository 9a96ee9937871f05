"""The phone's logic: jobs, replies, positions and the life cycle. It knows nothing of the user interface."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, closing
from pathlib import Path
from typing import Final

from courier_app.actions import Actions
from courier_app.jobs import DISPATCHER, Job, JobStore
from courier_app.positions import Position, SimulatedRide
from roamcast.mh_agent import AsyncAgent, Discontinuity, Message, MessageKey, StateLost

REPORT_INTERVAL_S: Final = 1.0
POSITION_DEADLINE_S: Final = 0.5
FLUSH_S: Final = 2.0


class Phone:
    """An enrolled phone, from `open_phone`."""

    def __init__(self, agent: AsyncAgent, store: JobStore, changed: asyncio.Event) -> None:
        self.agent = agent
        self.changed = changed
        """Set when there may be something new to show."""
        self.locate: Callable[[], Awaitable[Position | None]] = SimulatedRide().locate
        self.position: Position | None = None
        self.may_miss_jobs = False
        self.answers = Actions(store, self._send_answer)
        self._store = store
        self._active = asyncio.Event()
        self._active.set()
        self._switching = asyncio.Lock()

    async def jobs(self) -> list[tuple[Job, str]]:
        """Return each job with the state of its reply's receipt, or "". Receipts survive a restart."""
        return [(job, (await self.agent.receipt(job.reply)).state if job.reply else "") for job in self._store.all()]

    async def answer(self, job: Job, state: str, note: str = "") -> None:
        """Reply to a job. This needs no network: the agent sends the reply later, in another run if necessary."""
        await self.answers.perform(job.key, state, note)

    async def _send_answer(self, key: str, job: MessageKey, state: str, note: str) -> None:
        receipt = await self.agent.reply(job, note, headers={"state": state}, idempotency_key=key)
        self._store.answer(job, self.agent.name, state, note, receipt.key)
        self.changed.set()

    async def set_active(self, active: bool) -> None:
        """Resume, or suspend. A suspended phone has no connection and no timers."""
        async with self._switching:
            if active:
                await self.agent.resume()
                self._active.set()
            else:
                self._active.clear()
                if self.agent.status["state"] == "open":
                    await self.agent.flush(FLUSH_S)  # a reply from the last moment should not wait for the next use
                await self.agent.suspend()

    async def take_jobs(self) -> None:
        """Receive until the agent is closed."""
        async for event in self.agent:
            match event:
                case Message(mail=True, headers={"type": "job"}) if event.sender == DISPATCHER:
                    self._store.add(event.key, self.agent.name, event.body.decode(errors="replace"))
                case Discontinuity() | StateLost():
                    self.may_miss_jobs = True
            await self.agent.ack(event)  # only now, because the job is saved
            self.changed.set()

    async def report_positions(self) -> None:
        """Publish positions as live messages, which are dropped rather than queued without a network."""
        while await self._active.wait():
            self.position = await self.locate()
            if self.position is not None:
                await self.agent.broadcast(
                    self.position.encode(), f"pos.{self.agent.name}", deadline=POSITION_DEADLINE_S
                )
            self.changed.set()
            await asyncio.sleep(REPORT_INTERVAL_S)


@asynccontextmanager
async def open_phone(credential: Path, secret_key: str) -> AsyncIterator[Phone]:
    """Run a phone while the block lasts, with its files beside the credential. Failures come as an ExceptionGroup."""
    changed = asyncio.Event()

    async def on_status(_status: object) -> None:
        changed.set()

    with closing(JobStore(credential.with_name("jobs.db"))) as store:
        async with (
            AsyncAgent(credential, secret_key=secret_key, acknowledge="manual", on_status=on_status) as agent,
            asyncio.TaskGroup() as group,
        ):
            phone = Phone(agent, store, changed)
            await phone.answers.start()
            tasks = [group.create_task(phone.take_jobs()), group.create_task(phone.report_positions())]
            yield phone
            for task in tasks:
                task.cancel()
