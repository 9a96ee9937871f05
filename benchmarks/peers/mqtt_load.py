"""A client process with paho-mqtt: QoS 1, or QoS 0 for live messages."""

from __future__ import annotations

import threading
import time
from collections.abc import Sequence
from pathlib import Path

from benchmarks.clients.mqtt import MqttClient
from benchmarks.peers.load import TIMEOUT_S, TOPIC, ClientLoad, Setup, main, paced
from roamcast.mss_station.testing.waiting import poll

POLL_S = 0.001


class MqttLoad(ClientLoad):
    """An `MqttClient` with a window of its own, because paho's scans all unconfirmed messages at each confirmation."""

    def __init__(self, setup: Setup) -> None:
        self._setup = setup
        self._window = threading.Semaphore(setup.window)
        self._client = MqttClient(
            Path(setup.workdir),
            setup.name,
            int(setup.server),
            topic=TOPIC if setup.subscribes else None,
            qos=0 if setup.live else 1,
            in_flight_max=0,
            on_confirmed=self._window.release,
        )
        self._settle()

    def _publish(self, to: str, body: bytes) -> None:
        if not self._window.acquire(timeout=TIMEOUT_S):
            raise TimeoutError("mosquitto has stopped confirming messages")
        self._client.send(to, body)

    def _settle(self) -> None:
        if not poll(self._client.is_settled, TIMEOUT_S, POLL_S):
            raise TimeoutError("mosquitto has not confirmed a subscription or a message")

    def send(self, to: str, bodies: Sequence[bytes]) -> None:
        self.offer(to, bodies, 0)

    def offer(self, to: str, bodies: Sequence[bytes], rate: float) -> None:
        for body in paced(bodies, rate):
            self._publish(to, body)
        self._settle()

    def receive(self, last: bytes, reply_to: str | None) -> list[bytes]:
        bodies = []
        while (body := self._client.receive(self._setup.timeout_s)) is not None:
            bodies.append(body)
            if reply_to is not None:
                self._publish(reply_to, body)
            if body == last:
                break
        return bodies

    def ping(self, to: str, bodies: Sequence[bytes]) -> list[tuple[bytes, float]]:
        replies = []
        for body in bodies:
            began = time.monotonic()
            self._publish(to, body)
            if (reply := self._client.receive(self._setup.timeout_s)) is None:
                break
            replies.append((reply, time.monotonic() - began))
        return replies


if __name__ == "__main__":
    main(MqttLoad)
