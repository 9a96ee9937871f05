"""The courier example's dispatcher and a real station, for the tests of the Android apps."""

from __future__ import annotations

import itertools
import socket
from collections import defaultdict
from contextlib import ExitStack

import pytest
from anyio.from_thread import start_blocking_portal
from courier_app.jobs import JobStore

from examples.courier.dispatcher import open_dispatcher
from examples.courier.server import web_app, web_server
from tests.support.lagging_station import lagging_group
from tests.support.waiting import until

NUMBERS = itertools.count()


class Office:
    """The dispatcher. `replies` has every reply that it was given, because its own table would hide a repetition."""

    def __init__(self, stack: ExitStack) -> None:
        self.group = group = stack.enter_context(lagging_group())
        portal = stack.enter_context(start_blocking_portal())
        self.call = portal.call
        opening = open_dispatcher(group.admin, group.directory / "courier")
        self.dispatcher = stack.enter_context(portal.wrap_async_context_manager(opening))
        self.replies = defaultdict(list)
        enrol, answer = self.dispatcher.enrol, JobStore.answer

        async def enrol_with_routes(code, public_key):
            return group.route(await enrol(code, public_key))

        def record(store, key, courier, state, *rest):
            answer(store, key, courier, state, *rest)
            self.replies[courier] += [f"{job.text} {state}" for job in store.all() if job.key == key]

        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.setattr(self.dispatcher, "enrol", enrol_with_routes)
        patch.setattr(JobStore, "answer", record)
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        server = web_server(web_app(self.dispatcher))
        stack.callback(portal.start_task_soon(server.serve, [listener]).result)
        stack.callback(setattr, server, "should_exit", True)

    def invite(self) -> tuple[str, str]:
        name = f"courier-{next(NUMBERS)}"
        return name, self.call(self.dispatcher.invite, name)

    def assign(self, name: str, *texts: str) -> None:
        for text in texts:
            self.call(self.dispatcher.assign, name, text)
        until(lambda: all(state != "pending" for _, state in self.call(self.dispatcher.jobs)), "the offers are stored")

    def gets(self, name: str, *replies: str) -> None:
        until(lambda: replies[-1] in self.replies[name], replies[-1])
        assert tuple(self.replies[name]) == replies
