"""A private Podman, in network, mount and process namespaces that end with the tests, even if those are killed."""

from __future__ import annotations

import os
import resource
import subprocess
from pathlib import Path

from tests.integration.containers import stand_ins
from tests.support.tools import find_tool, lacking
from tests.support.waiting import TIMEOUT_S, until

COMMAND_S = 900
LIMITS = {"nofile": min(resource.getrlimit(resource.RLIMIT_NOFILE)[1], 65_536), "nproc": 4_096}
"""Podman's defaults may exceed the machine's hard limits."""
SETTINGS = f"""
[containers]
default_ulimits = {[f"{name}={limit}:{limit}" for name, limit in LIMITS.items()]}
log_driver = "k8s-file"
[network]
network_backend = "netavark"
network_config_dir = "/run/networks"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "runc"
"""
SERVICE = """
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /dev/shm
ip link set lo up
podman system service --time 0 "$DOCKER_HOST" &
read -r end
"""


def check_machine() -> None:
    """Skip the test where the engine cannot run; see `lacking`."""
    if os.geteuid() != 0:
        lacking("root for the container tests", "run them as root on Debian")
    for name in ("podman", "runc", "catatonit", "iptables", "ip", "debootstrap", "micromamba", "curl", "openssl"):
        find_tool(name)
    for name in ("netavark", "aardvark-dns"):
        if not any(Path(folder, name).exists() for folder in ("/usr/lib/podman", "/usr/libexec/podman")):
            lacking(name, f"install the package {name}")
    if subprocess.check_output([find_tool("docker-compose"), "version", "--short"]).startswith(b"1."):
        lacking("Compose 2 or newer", "put it on the PATH as docker-compose; conda-forge has it")


class Engine:
    """The engine, with its images and volumes in `home`. Its network has no way out."""

    def __init__(self, home: Path) -> None:
        (home / "containers.conf").write_text(SETTINGS)
        storage = f'[storage]\ndriver = "overlay"\nrunroot = "/run/containers"\ngraphroot = "{home}/storage"\n'
        (home / "storage.conf").write_text(storage)
        self._environment = {
            "PATH": f"{os.environ['PATH']}:/usr/sbin",
            "HOME": str(home),
            "CONTAINERS_CONF": str(home / "containers.conf"),
            "CONTAINERS_STORAGE_CONF": str(home / "storage.conf"),
            "DOCKER_HOST": f"unix://{home}/socket",
        }
        command = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child", "bash", "-ec", SERVICE]
        self._holder = subprocess.Popen(command, stdin=subprocess.PIPE, env=self._environment)
        until(lambda: (home / "socket").exists() or self._holder.poll() is not None, "Podman's socket")
        assert self._holder.poll() is None

    def start(self, *command: object, cwd: Path = stand_ins.ROOT, **options) -> subprocess.Popen:
        """Start a program in the namespaces, where it reaches the published ports."""
        spaces = f"/proc/{self._holder.pid}/ns"
        enter = ["nsenter", f"--net={spaces}/net", f"--mount={spaces}/mnt", f"--pid={spaces}/pid_for_children"]
        words = [*enter, "env", f"--chdir={cwd}", *map(str, command)]
        return subprocess.Popen(words, env=self._environment, text=True, stdin=subprocess.PIPE, **options)

    def run(self, *command: object, cwd: Path = stand_ins.ROOT, check: bool = True) -> str:
        """Return a program's output and errors."""
        process = self.start(*command, cwd=cwd, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        output, _ = process.communicate(timeout=COMMAND_S)
        assert process.returncode == 0 or not check, f"{command}: {output}"
        return output.strip()

    def load_stand_ins(self) -> None:
        self.run("podman", "import", stand_ins.system_archive(find_tool("debootstrap")), "localhost/trixie")
        python = stand_ins.python(find_tool("micromamba"))
        for stage, name in stand_ins.IMAGES.items():
            self._build("--volume", f"{python}:/mnt:ro", "--target", stage, "--tag", name, stand_ins.RECIPES)

    def build(self, source: Path, image: str) -> None:
        """Build the unchanged Dockerfile of the checkout `source`."""
        file, wheels = source / "examples/deploy/Dockerfile", stand_ins.wheels(source)
        options = ("--file", file, "--ignorefile", f"{file}.dockerignore", "--volume", f"{wheels}:/mnt:ro")
        self._build(*options, "--tag", f"docker.io/library/{image}", source)

    def _build(self, *options: object) -> None:
        self.run("podman", "build", "--pull-never", "--network=none", "--layers=false", *options)

    def close(self) -> None:
        self._holder.communicate(timeout=TIMEOUT_S)
