"""Build and serve the baseline's page, and enrol its devices at the station of the rooms example."""

from __future__ import annotations

import json
import os
import subprocess
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from examples.support.npm import AGENT
from roamcast.mss_station import Admin
from roamcast.mss_station.system.ports import LOOPBACK

PAGE = b'<!doctype html><meta charset="utf-8"><main></main><script src="/page.js"></script>'


@dataclass
class Baseline:
    url: str = ""
    hosts: list[str] = field(default_factory=list)
    """The names of the devices that have enrolled, in order."""


def _bundle() -> bytes:
    aliases = [f"--alias:roamcast/{entry}={AGENT}/dist/{entry}.js" for entry in ("browser", "react")]
    command = [AGENT / "node_modules/.bin/esbuild", Path(__file__).with_name("page.tsx"), *aliases]
    options = ["--bundle", "--minify", "--jsx=automatic", "--log-level=warning"]
    environment: Mapping[str, str] = {**os.environ, "NODE_PATH": str(AGENT / "node_modules")}
    return subprocess.check_output([*map(str, command), *options], env=environment)


@contextmanager
def serve_baseline(admin: Admin) -> Iterator[Baseline]:
    baseline, script = Baseline(), _bundle()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.answer(*((script, "text/javascript") if self.path == "/page.js" else (PAGE, "text/html")))

        def do_POST(self) -> None:
            asked = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            baseline.hosts.append(f"baseline-{asked['device']}")
            credential = admin.hosts.enrol(baseline.hosts[-1], public_key=asked["publicKey"]).credential
            self.answer(credential.encode(), "text/plain")

        def answer(self, body: bytes, kind: str) -> None:
            self.send_response(200)
            self.send_header("Content-Type", kind)
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *args: object) -> None:
            pass

    with ThreadingHTTPServer((LOOPBACK, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        baseline.url = f"http://{LOOPBACK}:{server.server_port}/"
        try:
            yield baseline
        finally:
            server.shutdown()
