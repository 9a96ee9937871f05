"""`mss-station bridge` as a process, observed through its monitoring port and its log."""

from __future__ import annotations

from pathlib import Path

from prometheus_client.parser import text_string_to_metric_families

from examples.support.ports import free_port
from tests.support.fetching import fetch
from tests.support.logged_commands import Command
from tests.support.waiting import until


class BridgeProcess(Command):
    def __init__(self, credential: Path, url: str, *options: str, log: Path) -> None:
        self.port = free_port()
        arguments = ("bridge", credential, "--http", f"127.0.0.1:{self.port}", *options)
        super().__init__(log, *arguments, variables={"ROAMCAST_DATABASE": url}, append=True)

    def get(self, path: str) -> tuple[int, str]:
        """Return the status and the text of a resource; 0 if the port does not answer."""
        try:
            answer = fetch(self.port, path)
        except OSError:
            return 0, ""
        return answer.status, answer.text.strip()

    def metrics(self) -> dict[str, float]:
        """Return the samples by name without the prefix, followed by the value of any label."""
        families = text_string_to_metric_families(self.get("/metrics")[1])
        return {
            " ".join([sample.name.removeprefix("roamcast_bridge_"), *sample.labels.values()]): sample.value
            for family in families
            for sample in family.samples
        }

    def wait_role(self, *roles: str) -> str:
        """Wait until the bridge is ready as `active` or `standby`, and return which."""

        def role() -> str | None:
            assert self.process.poll() is None, self.output()
            status, text = self.get("/readyz")
            return text if status == 200 and text in roles else None

        try:
            return until(role, f"the bridge is {' or '.join(roles)}")
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.get('/readyz')}\n{self.output()}") from None
