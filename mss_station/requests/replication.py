"""The station's answer to the question which peers have stored its configuration changes.

A *mark* is a point in the station's changes: the run of the process, the number of a write in it, and whether the
entries of earlier runs count too. The answer is immediate, and the client repeats the question while it waits.
"""

from __future__ import annotations

import secrets

from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.errors import NotFound
from roamcast.mss_station.runtime.commit import CLOSED
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.system.control import Json
from roamcast.mss_station.system.control_server import Client


class Replication:
    """The handler of the request `config confirmed`."""

    def __init__(self, slot: int, registry: ConfigRegistry, engine: Engine) -> None:
        self._slot = slot
        self._registry = registry
        self._engine = engine
        self._confirmations = engine.replicator.confirmations
        self._run = secrets.token_hex(8)

    @property
    def writes(self) -> int:
        """The number of this run's writes so far."""
        return self._confirmations.writes

    def mark_since(self, writes: int) -> Json:
        """Return the part of a change's answer that tells the client to wait for a second copy, if one is required.

        `writes` is that property's value before the change. A change that wrote nothing may be the repetition of one
        from an earlier run.
        """
        if self._engine.settings.copies == 1 or not self._registry.stations():
            return {}
        return {"mark": self._mark(inherited=self.writes == writes)}

    def report(self, client: Client, request: Json) -> None:
        """Answer which peers have the changes up to the request's mark, or without one all changes so far."""
        mark = request.get("mark")
        if mark is None or mark["run"] != self._run:
            mark = self._mark(inherited=True)
        upto, inherited = int(mark["upto"]), bool(mark["inherited"])
        peers = {peer.id: peer.slot for peer in self._registry.stations()}
        if (wanted := request.get("stations")) is not None:
            own = [record.id for record in self._registry.members() if record.slot == self._slot]
            if unknown := [id for id in wanted if id not in peers and id not in own]:
                raise NotFound(f"there is no active station {unknown[0]!r}; `mss-station stations list` shows all")
            peers = {id: slot for id, slot in peers.items() if id in wanted}
        engine = self._engine

        def answer(committed: bool) -> None:
            entries, is_known = engine.replicator.entries.values(), committed and not engine.has_open_tick
            have = [id for id in peers if is_known and self._confirmations.has(id, upto, entries, inherited=inherited)]
            missing = [id for id in peers if id not in have]
            may_answer = not engine.is_linked or any(engine.is_reachable(peers[id]) for id in missing)
            client.answer({"ok": True, "mark": mark, "confirmed": have, "missing": missing, "may_answer": may_answer})

        if engine.committer.state != CLOSED:
            for id in peers:
                if keys := self._confirmations.to_resend(id):
                    engine.open_tick()
                    engine.replicator.resend(id, keys)
        engine.after_commit(answer)

    def _mark(self, *, inherited: bool) -> Json:
        return {"run": self._run, "upto": self.writes, "inherited": inherited}
