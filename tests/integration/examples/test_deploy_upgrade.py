"""The Kubernetes Job restarts exactly the stations of other releases. A stand-in plays the cluster's API."""

from __future__ import annotations

import json
import os
import shutil
import ssl
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import parse_qs, urlsplit

import pytest

from tests.support.containers import DEPLOY, IMAGE, kubernetes_objects
from tests.support.tools import find_tool
from tests.support.waiting import TIMEOUT_S

OBJECTS = {(each["kind"], each["metadata"]["name"]): each for each in kubernetes_objects()}
CURRENT = OBJECTS["StatefulSet", "station"]["spec"]["template"]["metadata"]["labels"]


def matches(labels, selector):
    terms = (term.partition("=") for term in selector.split(","))
    return all((labels.get(key.rstrip("!")) == value) != key.endswith("!") for key, _, value in terms)


@pytest.fixture
def run_job(tmp_path):
    """Run the Job's command. The API removes the pods that it deletes from `pods`, which maps names to labels."""
    find_tool("openssl")
    subprocess.run([DEPLOY / "make-secrets.sh", secrets := tmp_path / "secrets"], check=True, capture_output=True)
    shutil.copy(secrets / "api.crt", tmp_path / "ca.crt")
    (tmp_path / "namespace").write_text("fleet")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(secrets / "api/api.crt", secrets / "api/api.key")

    def run(pods, token="right"):
        class Api(BaseHTTPRequestHandler):
            def do_DELETE(self):
                url = urlsplit(self.path)
                if (url.path, self.headers["Authorization"]) != ("/api/v1/namespaces/fleet/pods", "Bearer right"):
                    return self.send_error(403)
                [selector] = parse_qs(url.query)["labelSelector"]
                names = [name for name, labels in pods.items() if matches(labels, selector)]
                for name in names:
                    del pods[name]
                self.send_response(200)
                self.end_headers()
                self.wfile.write(json.dumps({"items": [{"metadata": {"name": name}} for name in names]}).encode())
                return None

        (tmp_path / "token").write_text(token)
        [container] = OBJECTS["Job", "upgrade"]["spec"]["template"]["spec"]["containers"]
        _, script, _, release = container["command"]
        assert f"roamcast:{release}" == container["image"] == IMAGE
        with HTTPServer(("127.0.0.1", 0), Api) as server:
            server.socket, server.timeout = tls.wrap_socket(server.socket, server_side=True), TIMEOUT_S
            (thread := threading.Thread(target=server.handle_request)).start()
            variables = {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(server.server_port)}
            command = [sys.executable, DEPLOY / script.removeprefix("/opt/"), tmp_path, release]
            done = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True)
            thread.join()
        return done

    return run


def test_the_stations_of_other_releases_are_deleted_together(run_job):
    kept = {"station-2": CURRENT, "relay": {"app": "relay"}, "postgres-0": {"app": "postgres"}}
    pods = {"station-0": {"app": "station"}, "station-1": CURRENT | {"release": "0.0.1"}, **kept}
    assert (run_job(pods).stdout, pods) == ("restarting station-0, station-1\n", kept)
    assert (run_job(pods).returncode, pods) == (0, kept)


def test_a_refusal_fails_the_job_and_names_the_remedy(run_job):
    done = run_job({"station-0": {"app": "station"}}, token="wrong")
    assert done.returncode == 1 and "403" in done.stderr and "kubectl delete pod" in done.stderr
