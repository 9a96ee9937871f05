"""What the relay logs of errors in its event loop."""

from __future__ import annotations

import asyncio
import socket
from contextlib import suppress

from roamcast.mss_station.relay.server import RelayServer


def beside_a_relay(work):
    asyncio.run(RelayServer(lambda path: None).run([], work))


def test_a_client_that_leaves_before_a_deferred_half_close_causes_no_traceback(caplog):
    async def half_close_towards_a_closed_socket():
        with socket.create_server(("127.0.0.1", 0)) as listener:
            client = socket.create_connection(listener.getsockname())
            accepted, _ = listener.accept()
        _, writer = await asyncio.open_connection(sock=accepted)
        while not writer.transport.get_write_buffer_size():
            writer.write(bytes(1_000))
        writer.write_eof()  # deferred until the buffer is empty
        with client:
            client.shutdown(socket.SHUT_WR)
            client.settimeout(0.5)
            with suppress(TimeoutError):
                while client.recv(1 << 20):
                    pass
        while writer.transport.get_write_buffer_size():  # the last bytes provoke a reset
            await asyncio.sleep(0)
        writer.close()

    beside_a_relay(half_close_towards_a_closed_socket)
    assert caplog.text == ""


def test_other_errors_are_logged(caplog):
    async def fail_in_a_callback():
        asyncio.get_running_loop().call_soon(open, "")
        await asyncio.sleep(0)

    beside_a_relay(fail_in_a_callback)
    assert "FileNotFoundError" in caplog.text
