"""Run the containers of `examples/deploy/` as processes, with the commands, variables and mounts of the manifests.

A host name gets a loopback address of its own, a volume becomes a folder, and `*` becomes the container's address. The
processes resolve only these names. PostgreSQL is not among them, because the tests have their own.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

import yaml

from tests.support.waiting import TIMEOUT_S

DEPLOY = Path(__file__).resolve().parents[2] / "examples/deploy"
IMAGE = "roamcast:0.7.0"
RESOLVER = """\
import json, os, socket

names, real = json.loads(os.environ["TEST_ADDRESSES"]), socket.getaddrinfo
socket.gethostname = lambda: os.environ["TEST_HOSTNAME"]

def getaddrinfo(host, port, family=0, type=0, proto=0, flags=0):
    return real(names.get(host, host), port, family, type, proto, flags | socket.AI_NUMERICHOST)

socket.getaddrinfo = getaddrinfo
"""


@dataclass
class Container:
    name: str
    host: str
    """Its name in the DNS, which the containers of a pod share."""
    hostname: str
    command: list[str]
    variables: dict[str, str]
    volumes: dict[str, str]
    """Volume names by mount path."""
    secrets: dict[str, tuple[str, int]]
    """A folder of secrets and the mode of its files, by mount path."""
    probes: list[dict] = field(default_factory=list)


def compose_containers() -> Iterator[Container]:
    text = re.sub(r"\$\{\w+:-([^}]*)\}", r"\1", (DEPLOY / "compose.yaml").read_text())
    manifest = yaml.safe_load(text)
    for name, service in manifest["services"].items():
        if service["image"] == IMAGE:
            mounts = service.get("volumes", ())
            volumes = {path: volume for volume, path in (each.split(":") for each in mounts if isinstance(each, str))}
            hostname, variables = service.get("hostname", "0123456789ab"), service.get("environment", {})
            secrets = {each["target"]: (Path(each["source"]).name, 0o644) for each in mounts if isinstance(each, dict)}
            yield Container(name, name, hostname, service["command"], variables, volumes, secrets)


def kubernetes_objects() -> list[dict]:
    return list(yaml.safe_load_all((DEPLOY / "kubernetes.yaml").read_text()))


def kubernetes_containers() -> Iterator[Container]:
    for each in kubernetes_objects():
        spec = each.get("spec", {})
        for number in range(spec.get("replicas", 0)):
            pod, template = f"{each['metadata']['name']}-{number}", spec["template"]["spec"]
            host = f"{pod}.{spec['serviceName']}" if "serviceName" in spec else pod
            sources = {volume["name"]: volume.get("secret") for volume in template.get("volumes", ())}
            for container in (container for container in template["containers"] if container["image"] == IMAGE):
                volumes, secrets = {}, {}
                for mount in container.get("volumeMounts", ()):
                    if secret := sources.get(mount["name"]):
                        folder = secret["secretName"].removeprefix("roamcast-")
                        secrets[mount["mountPath"]] = (folder, secret["defaultMode"])
                    elif mount["name"] not in sources:
                        volumes[mount["mountPath"]] = pod
                variables = {variable["name"]: variable["value"] for variable in container.get("env", ())}
                probes = [probe["httpGet"] for key, probe in container.items() if key.endswith("Probe")]
                name = f"{container['name']}{number + 1}"
                yield Container(name, host, pod, container["command"], variables, volumes, secrets, probes)


class Deployment:
    """The processes of `containers`, on addresses that begin with `network`, such as 127.1.2."""

    def __init__(self, home: Path, containers: list[Container], network: str) -> None:
        self.home = home
        self.containers = {container.name: container for container in containers}
        hosts = dict.fromkeys(container.host for container in containers)
        self.addresses = {host: f"{network}.{number}" for number, host in enumerate(hosts, start=2)}
        self.secrets = home / "secrets"
        self.replacements: Mapping[str, str] = {}
        """Texts of the manifest that an operator would change, such as the database's URL."""
        self.processes: dict[str, subprocess.Popen] = {}
        (home / "sitecustomize.py").write_text(RESOLVER)
        subprocess.run([DEPLOY / "make-secrets.sh", self.secrets], check=True, capture_output=True)

    def address(self, name: str) -> str:
        return self.addresses[self.containers[name].host]

    def volume(self, name: str) -> Path:
        return self.home / "volumes" / self.containers[name].volumes["/data"]

    def start(self, name: str) -> None:
        container, root = self.containers[name], self.home / name
        shutil.rmtree(root, ignore_errors=True)
        root.mkdir()
        places = {**self.replacements, "*:": f"{self.address(name)}:"}
        for source, target in re.findall(r"(?m)^COPY (examples/\S+) (\S+)$", (DEPLOY / "Dockerfile").read_text()):
            places[target] = str(DEPLOY.parents[1] / source)
        for path, volume in container.volumes.items():
            places[path] = str(self.home / "volumes" / volume)
        for path, (folder, mode) in container.secrets.items():
            places[path] = str(root)
            for file in (self.secrets / folder).iterdir():
                Path(shutil.copy(file, root)).chmod(mode)

        def place(text: str) -> str:
            return re.sub("|".join(map(re.escape, places)), lambda found: places[found[0]], text)

        environment = {
            "PATH": str(Path(sys.executable).parent),
            "PYTHONPATH": os.pathsep.join(filter(None, [str(self.home), os.environ.get("PYTHONPATH")])),
            "TMPDIR": str(root),
            "TEST_ADDRESSES": json.dumps(self.addresses),
            "TEST_HOSTNAME": container.hostname,
            **{variable: place(value) for variable, value in container.variables.items()},
        }
        with (self.home / f"{name}.log").open("a") as log:
            command = [place(word) for word in container.command]
            self.processes[name] = subprocess.Popen(command, env=environment, cwd=root, stdout=log, stderr=log)

    def output(self, *names: str) -> str:
        return "".join(f"--- {name}\n{(self.home / f'{name}.log').read_text()}" for name in names or self.containers)

    def kill(self, name: str) -> None:
        process = self.processes.pop(name)
        process.kill()
        process.wait(TIMEOUT_S)

    def close(self) -> None:
        for name in list(self.processes):
            self.kill(name)
