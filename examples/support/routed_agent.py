"""An agent whose connections always pass through the relay's proxies."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from roamcast.mh_agent import Agent


class RoutedAgent(Agent):
    """An agent that maps station endpoints to proxies, as listed in the ``.routes`` file beside its credential.

    Stations send their own endpoints to an attached agent, which would then bypass the proxies in its credential.
    Applications have no use for such a mapping and `Agent` has no option for it, so this class wraps a private method.
    It serves fault injection only; do not copy it.
    """

    def __init__(self, file: str, **options: Any) -> None:
        routes = Path(file).with_suffix(".routes")
        self._routes: dict[str, str] = json.loads(routes.read_text()) if routes.exists() else {}
        super().__init__(file, **options)

    def _run(self) -> None:
        connect = self._link.connect
        self._link.connect = lambda endpoint, key: connect(self._routes.get(endpoint, endpoint), key)  # type: ignore[method-assign]
        super()._run()
