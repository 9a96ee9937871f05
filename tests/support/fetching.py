"""An HTTP client for the loopback servers of tests. It ignores proxy settings."""

from __future__ import annotations

from contextlib import closing
from http.client import HTTPConnection, HTTPMessage
from typing import NamedTuple


class Answer(NamedTuple):
    status: int
    text: str
    headers: HTTPMessage


def fetch(port: int, path: str, method: str = "GET", host: str = "127.0.0.1") -> Answer:
    with closing(HTTPConnection(host, port, timeout=60)) as connection:
        connection.request(method, path)
        response = connection.getresponse()
        return Answer(response.status, response.read().decode(), response.headers)
