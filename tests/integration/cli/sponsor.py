"""A minimal sponsor with real sockets, authentication and invitations."""

from __future__ import annotations

import threading
from contextlib import suppress
from dataclasses import replace

import zmq

from roamcast.middleware.model.invitations import InvitationImage
from roamcast.middleware.model.join_frames import Join, Joined, JoinRefused
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.net.auth import user_of
from roamcast.mss_station.services.invitations import VALID, Invitations, refusal
from roamcast.transport.sockets.station import bind_stations
from roamcast.transport.sockets.zap import TRY_LATER, ZapResponder
from roamcast.transport.wire.invitation import Token
from roamcast.transport.wire.join import decode_join, encode_join_answer
from tests.support.station_records import Records

NOW = 1_764_300_000 * SECOND


class Sponsor:
    """The station hill, which serves in its own thread inside a `with` block."""

    def __init__(self, context: zmq.Context[zmq.Socket[bytes]]) -> None:
        self.group = Records()
        self.invitations = Invitations(InvitationImage())
        self.wall = NOW
        self.joins: list[Join] = []
        self.waits = 0
        """Number of further JOINs that are answered with "wait"."""
        self.answers_lost = 0
        """Number of further JOINs that get no answer."""
        self.busy = 0
        """Number of further handshakes that are deferred."""
        self._zap = ZapResponder(context, self._allow, lambda *report: None)
        self._router = bind_stations(context, "tcp://127.0.0.1:*", self.group.keys)
        self.endpoint = self._router.getsockopt_string(zmq.LAST_ENDPOINT)
        self.group.info = replace(self.group.info, stations=self.endpoint)
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._serve)

    def invite(self) -> Token:
        """Return a token whose proposed slot differs from the one that the sponsor assigns."""
        return self.invitations.issue(self.group.info, 1, NOW, VALID)[0]

    def __enter__(self) -> Sponsor:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopping.set()
        self._thread.join()

    def _allow(self, domain: str, key: str, address: str) -> str | None:
        if self.busy:
            self.busy -= 1
            return TRY_LATER
        return f"join:{key}" if self.invitations.admits(key, self.wall) else None

    def _serve(self) -> None:
        poller = zmq.Poller()
        for socket in (self._zap.socket, self._router):
            poller.register(socket, zmq.POLLIN)
        while not self._stopping.is_set():
            poller.poll(10)
            self._zap.answer()
            while self._router.poll(0):
                channel, part = self._router.recv_multipart(copy=False)
                answer = self._answer(user_of(part, "join") or "", decode_join(part.bytes))
                if answer is not None:
                    with suppress(zmq.ZMQError):  # the client may be gone by the time its repeated JOIN is answered
                        self._router.send_multipart([channel.bytes, encode_join_answer(answer)])

    def _answer(self, key: str, frame: Join) -> Joined | JoinRefused | None:
        self.joins.append(frame)
        records = self.group.records
        refused = self.invitations.check(key, frame, self.wall) or refusal(frame, records.values())
        if refused is not None:
            return refused
        self.invitations.use(key, frame)
        if self.waits:
            self.waits -= 1
            return JoinRefused("confirming", "waiting for glen to confirm slot 3", True)
        known = records.get(frame.id)
        if known is None or known.generation != frame.generation:
            known = self.group.add(frame, 2 + max(record.slot for record in records.values()))
        if self.answers_lost:
            self.answers_lost -= 1
            return None
        return Joined(known.slot, "fleet", self.group.entries())
