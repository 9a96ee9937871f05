"""A backend under the profile open-signup, with an API beside each station for its holds."""

from __future__ import annotations

from contextlib import closing, contextmanager

from roamcast.mss_station.testing import LocalGroup
from tests.integration.bridge.conftest import Backend
from tests.support.apis import HOLD, ApiProcess, write_tokens
from tests.support.forking import run_forked
from tests.support.waiting import until


class HoldingBackend(Backend):
    def start_apis(self):
        directories = [station.directory for station in self.group.stations]
        self.apis = [self.cleanup.enter_context(closing(ApiProcess(self.home, each))) for each in directories]
        for api in self.apis:
            api.wait_for("started")

    def holding_bridge(self, *options, token=HOLD, **more):
        urls, file = ",".join(api.url for api in self.apis), write_tokens(self.home / "hold-token", token)
        return self.bridge(f"--hold-api={urls}", f"--hold-token-file={file}", *options, **more)

    def held(self):
        """Return the names that each running station holds."""
        return [set(station.status()["holds"]["hosts"]) for station in self.group.stations if station.running]

    def wait_held(self, *phones):
        names = {phone.name for phone in phones}
        until(lambda: all(each == names for each in self.held()), f"exactly {names} are held", 120)


@contextmanager
def holding_backend(database, home, stations=1):
    with LocalGroup(stations, proxies=False) as group:
        applied = run_forked("mss-station", "config", "apply", group.station("s1").directory, "open-signup")
        assert applied.returncode == 0, applied.stderr
        backend = HoldingBackend(group, database, home, "backend")
        with backend.cleanup:
            backend.start_apis()
            yield backend
