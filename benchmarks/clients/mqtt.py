"""A paho-mqtt client with a persistent session, over mutually authenticated TLS."""

from __future__ import annotations

import queue
import socket
from collections.abc import Callable
from pathlib import Path

from paho.mqtt import client as paho
from paho.mqtt.enums import CallbackAPIVersion

from benchmarks.servers import mosquitto
from tests.support.loopback import HOST, tls_context

CONNECT_TIMEOUT_S = 30
"""A shaped link adds the TCP round trip after `connect` returns, where it would count against paho's 5 s for TLS."""
KEEPALIVE_S = 240
"""The agent's idle ping interval."""


class MqttClient:
    """One paho client with its network thread.

    Args:
        workdir: The directory of the certificates.
        topic: The subscription; by default the client's name.
        in_flight_max: paho's limit on unconfirmed messages; 0 for none.
        on_confirmed: Called in the network thread for each confirmed message.
    """

    def __init__(
        self,
        workdir: Path,
        name: str,
        port: int,
        *,
        topic: str | None = None,
        qos: int = 1,
        in_flight_max: int = mosquitto.WINDOW,
        on_confirmed: Callable[[], object] = lambda: None,
    ) -> None:
        self._port = port
        self._topic = topic or name
        self._qos = qos
        self._on_confirmed = on_confirmed
        self._inbox: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        self._requests = 1  # the subscription
        self._confirmed = 0
        self._client = paho.Client(CallbackAPIVersion.VERSION2, client_id=name, clean_session=False)
        self._client.tls_set_context(tls_context(workdir))
        self._client.max_inflight_messages_set(in_flight_max)
        self._client.connect_timeout = CONNECT_TIMEOUT_S
        self._client.on_socket_open = self._on_socket_open
        self._client.on_connect = self._on_connect
        self._client.on_publish = self._on_publish
        self._client.on_subscribe = self._on_subscribe
        self._client.on_message = lambda _client, _data, message: self._inbox.put(bytes(message.payload))
        self.resume()

    def is_attached(self) -> bool:
        return self._client.is_connected()

    def is_settled(self) -> bool:
        return self._confirmed == self._requests

    def send(self, to: str, body: bytes) -> None:
        self._requests += 1
        self._client.publish(to, body, self._qos)

    def receive(self, timeout_s: float) -> bytes | None:
        try:
            return self._inbox.get(timeout=timeout_s)
        except queue.Empty:
            return None

    def suspend(self) -> None:
        self._client.disconnect()
        self._client.loop_stop()

    def resume(self) -> None:
        self._client.connect_async(HOST, self._port, KEEPALIVE_S)
        self._client.loop_start()

    def close(self) -> None:
        self.suspend()

    def _on_socket_open(self, _client: paho.Client, _data: object, connection: object) -> None:
        assert isinstance(connection, socket.socket)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # as libzmq and asyncio do

    def _on_connect(self, client: paho.Client, _data: object, flags: paho.ConnectFlags, *_: object) -> None:
        if not flags.session_present:
            client.subscribe(self._topic, self._qos)

    def _on_subscribe(self, *_: object) -> None:
        self._confirmed += 1

    def _on_publish(self, *_: object) -> None:
        self._confirmed += 1
        self._on_confirmed()
