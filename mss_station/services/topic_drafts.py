"""The topics that were added between `join` and the first start, when the station knew none of the group's topics.

They must not replace existing ones, and low-priority versions cannot ensure that. A list would still restrict a topic
that has none, and of two joining stations that add one topic, the later would give it a new number. So the first start
takes these entries out of the configuration before any is sent, and stores them as *drafts*. Once the station has
caught up, it adds those topics that do not exist.
"""

from __future__ import annotations

from collections.abc import Mapping

from roamcast.middleware.lan_update.errors import LanRefused
from roamcast.middleware.model.config_records import DropEntry, DropHistory
from roamcast.middleware.model.effects import Notice
from roamcast.middleware.model.writes import PutTopicDrafts
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.topic_schema import TOPICS, split_topic
from roamcast.mss_station.config.topic_updates import TopicUpdates
from roamcast.mss_station.errors import SchemaError
from roamcast.mss_station.runtime.bootstrap import OpenedStore
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.system.metrics import Metrics


def set_drafts_aside(opened: OpenedStore) -> bool:
    """Turn the topics of a station that has only joined into drafts. Return whether the store must be loaded again.

    Raises:
        StoreError: The store could not be written.
    """
    entries = opened.image.lan.entries
    if not opened.has_only_joined or not (keys := [key for key in entries if key.startswith(TOPICS)]):
        return False
    names = {split_topic(key)[0] for key in keys}
    # Drafts exist already if an earlier start has failed right after this step.
    drafts = {key: value for key, value in opened.image.topic_drafts.items() if split_topic(key)[0] not in names}
    drafts |= {key: value for key in keys if (value := entries[key].value) is not None}
    opened.store.commit([PutTopicDrafts(tuple(drafts.items())), *map(DropEntry, keys), *map(DropHistory, keys)])
    return True


class TopicDrafts:
    """The service that adds the drafts in the tick in which the station catches up, so before it is ready."""

    def __init__(
        self, *, drafts: Mapping[str, bytes], registry: ConfigRegistry, engine: Engine, metrics: Metrics
    ) -> None:
        self._drafts = drafts
        self._registry = registry
        self._engine = engine
        self._metrics = metrics
        self._is_done = False
        if drafts:
            engine.replicator.after_changes(self._add_topics)

    def _add_topics(self) -> None:
        engine, registry = self._engine, self._registry
        if self._is_done or not registry.catch_up.is_settled:
            return
        topics = TopicUpdates(registry, lambda: engine.replicator.entries, engine.put_config, registry.topics().names)
        discarded = []
        for name in [name for name, permission in map(split_topic, self._drafts) if not permission]:
            try:
                topics.add_draft(name, self._drafts)
            except LanRefused:  # nothing has been written, and a later tick tries again
                return
            except SchemaError as error:
                discarded.append(Notice("warning", "topic_not_added", {"topic": name, "text": str(error)}))
        for notice in discarded:
            self._metrics.notice(notice)
        self._is_done = True
        engine.core.persist(PutTopicDrafts(()))
        engine.after_commit(self._finish)

    def _finish(self, committed: bool) -> None:
        self._is_done = committed
