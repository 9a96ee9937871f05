"""The traffic that fills a store before the flip, and the traffic that uses it afterwards.

Each message is sent after its predecessors have been delivered everywhere, so only one order of events is right.
"""

from __future__ import annotations

import shutil
from contextlib import suppress
from random import Random

from roamcast.middleware.model.config_records import PutFound
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.writes import UNREVIEWED, PutReservation, PutTopicDrafts, PutUnexplained
from roamcast.middleware.simulator.nodes.stored_forms import StoredForms
from roamcast.mss_station.errors import RetirementDone
from tests.damage.actions import attach, commands, read_mail, read_until, send_mail, store
from tests.damage.stages import VICTIM, Stage, SteppedStage

HOSTS = ("ada", "bob", "cy", "dee")
TOPICS = ("news", "rare", "state", "pos.<host>")
LARGE = Random(0).randbytes(9_000)
"""It takes two overflow pages."""
DIRECT = [b"old direct %d" % number for number in range(12)] + [b"old " + LARGE, b"old " + LARGE[:1_500], b""]
NEWS = [b"old news %d" % number for number in range(12)]
SPOOLED = [b"old in the spool %d" % number for number in range(3)]
POSITIONS = [b"old %d" % number for number in range(450)]
"""So many that every index of the backlog has an interior page."""


def fill(stage: SteppedStage) -> None:
    """Leave messages for `bob`, `cy` and `dee` in the victim's backlog and log, and mail in its inbox."""
    is_group = len(stage.stations) > 2
    send_mail(stage, VICTIM, VICTIM, b"taken")
    read_mail(stage, VICTIM, b"taken")
    if not is_group:  # without a token, it could not leave a damaged victim
        _withhold_token(stage, "cy")
    for host in HOSTS:
        attach(stage, host, VICTIM)
    _subscribe(stage)
    _hand_off(stage)
    if is_group:
        _lose_a_station(stage, "s4")
    else:
        _retire_a_station(stage, "s2")
    _fill_backlog(stage)
    send_mail(stage, VICTIM, VICTIM, b"old mail", b"old " + LARGE)
    with commands(stage, VICTIM) as ask:
        ask("invite", valid=86_400 * SECOND)
    if is_group:
        _leave_work_unfinished(stage)
    else:
        _fill_log(stage)
    _plant_rare_rows(stage)


def _withhold_token(stage: SteppedStage, host: str) -> None:
    """Leave a host without a resume token until the stations restart, like one that has slept through an upgrade."""
    for station in stage.stations.values():
        core = station.engine.core
        numbers = {number for number in core.station.hosts if core.station.name_of(number) == host}
        StoredForms(header_bytes=0, strips_for_all=False, tokenless=numbers).withhold_tokens(core)


def _subscribe(stage: SteppedStage) -> None:
    ada, bob, cy, _ = map(stage.agents.get, HOSTS)
    store(stage, bob.subscribe("news"), bob.subscribe("pos.*"))
    store(stage, cy.subscribe("news"), cy.subscribe("pos.dee"))
    store(stage, ada.broadcast(b"seen"))
    read_until(stage, b"seen", *HOSTS)
    stage.end("bob")


def _hand_off(stage: SteppedStage) -> None:
    """Move `cy` to the victim amid a subscription. If it has no token, its unacknowledged events form a spool."""
    attach(stage, "cy", "s2")
    stage.idle.add("cy")
    store(stage, *stage.agents["ada"].send_many("cy", SPOOLED))
    stage.wait(lambda: stage.agents["cy"].status["in_hand"] == len(SPOOLED), "the messages for cy")
    store(stage, stage.agents["cy"].subscribe("rare"))
    attach(stage, "cy", VICTIM)
    stage.end("cy")


def _fill_backlog(stage: SteppedStage) -> None:
    ada, dee = stage.agents["ada"], stage.agents["dee"]
    store(stage, dee.publish("pos.dee", b"old place of dee", retain=True))
    stage.end("dee")
    for direct, news in zip(DIRECT, NEWS, strict=False):
        store(stage, ada.send("bob", direct), ada.publish("news", news, headers={"kind": "news"}))
    store(stage, *ada.send_many("bob", DIRECT[len(NEWS) :], ttl=20 * 86_400))
    store(stage, *ada.broadcast_many(POSITIONS, "pos.ada"), ada.publish("pos.ada", b"old place of ada", retain=True))
    store(stage, ada.send("cy", b"old for cy"), ada.send("dee", b"old for dee"), ada.publish("rare", b"old rarity"))
    store(stage, ada.publish("state", b"old state " + LARGE, retain=True), ada.broadcast(b"old for all"))
    stage.collect()
    stage.collect()


def _fill_log(stage: SteppedStage) -> None:
    ada = stage.agents["ada"]
    store(stage, *ada.send_many("bob", [b"old in the log " + LARGE[:size] for size in (0, 10, 2_500, 2_600, 9_000)]))
    store(stage, ada.publish("news", b"old headline", retain=True), ada.broadcast(b"old last"))
    read_until(stage, b"old last", "ada")
    stage.end("ada")


def _retire_a_station(stage: SteppedStage, station: str) -> None:
    with suppress(RetirementDone), commands(stage, VICTIM) as ask:
        ask("stations retire", id=station, lost=False, heir=VICTIM)
        stage.wait(lambda: False, "the end of the retirement")
    stage.end(station)
    shutil.rmtree(stage.home / station)


def _lose_a_station(stage: SteppedStage, station: str) -> None:
    stage.end(station)
    send_mail(stage, VICTIM, station, b"lost")
    with commands(stage, VICTIM) as ask:
        ask("stations retire", id=station, lost=True, release=True, force=True)
    shutil.rmtree(stage.home / station)
    stage.collect()


def _leave_work_unfinished(stage: SteppedStage) -> None:
    """Leave a duplicate, unsent mail, and mail that waits for its causal predecessor."""
    send_mail(stage, VICTIM, "s2", b"acknowledged")
    read_mail(stage, "s2", b"acknowledged")
    attach(stage, "ada", "s2")
    stage.end(VICTIM, "s3")
    stream = stage.stations["s2"].engine.core.station.table
    before, receipt = stream.bytes_total, stage.agents["ada"].send("bob", b"sent twice " + LARGE[:500])
    stage.wait(lambda: stream.bytes_total > before + 500, "the first copy")
    stage.end("s2")
    stage.start(VICTIM)
    stage.start("s3")
    attach(stage, "ada", VICTIM)
    store(stage, receipt)
    stage.start("s2")
    stage.wait(lambda: stage.stations[VICTIM].engine.core.station.duplicates, "the duplicate")

    stage.end(VICTIM)
    send_mail(stage, "s2", VICTIM, b"cause")
    send_mail(stage, "s2", "s3", b"link")
    read_mail(stage, "s3", b"link")
    stage.end("s2")
    stage.start(VICTIM)
    send_mail(stage, "s3", VICTIM, b"effect")
    send_mail(stage, VICTIM, "s2", b"unsent", b"unsent " + LARGE)
    stage.wait(lambda: stage.stations[VICTIM].engine._store.load_mail(1).held, "the held mail")
    attach(stage, "ada", VICTIM)
    _fill_log(stage)


def _plant_rare_rows(stage: SteppedStage) -> None:
    """Write the rows that only an unfinished join or a long outage would leave."""
    engine = stage.stations[VICTIM].engine
    entries = engine.replicator.entries
    parts = ("", "/send", "/receive")
    draft = PutTopicDrafts(tuple((f"topics/draft{part}", entries[f"topics/rare{part}"].value) for part in parts))
    found = PutFound(entries["hosts/ada"], engine.wall())
    engine._store.commit([PutReservation(9, 9), PutUnexplained(UNREVIEWED), draft, found])


def use(stage: Stage, peers: tuple[str, ...], *, reads_first: bool) -> None:
    """Extend, drain and trim the queues, with a restart in between. The stations are running.

    Args:
        reads_first: Whether `bob` returns before new messages are archived behind his old ones.
    """
    ada = stage.open("ada")
    if reads_first:
        stage.open("bob")
    store(stage, ada.send("bob", b"new " + LARGE), ada.send("cy", b"new for cy"), ada.publish("news", b"new news"))
    store(stage, ada.publish("pos.ada", b"new place"), ada.broadcast(b"half"))
    if not reads_first:
        stage.collect()
        stage.open("bob")
    read_until(stage, b"half", "bob")
    read_mail(stage, VICTIM, b"effect" if peers else b"old " + LARGE)
    with commands(stage, VICTIM) as ask:
        ask("status")
        ask("hosts waiting")
    stage.collect()

    if stage.stop_reason is None:
        stage.end(VICTIM)
    if stage.stop_reason is None:
        stage.start(VICTIM)
    for agent in stage.agents.values():
        agent.network_changed()
    stage.open("cy")
    dee = stage.open("dee")
    read_until(stage, b"half", "dee")
    drafts = () if peers else ("draft",)  # only the victim has it, so its peers could not take over
    for topic in ("state", "news", "pos.*", *drafts):
        store(stage, dee.subscribe(topic))
    store(stage, dee.broadcast(b"last"))
    read_until(stage, b"last", *HOSTS)
    for station in (VICTIM, *peers[:1]):
        send_mail(stage, VICTIM, station, b"new mail")
        read_mail(stage, station, b"new mail")
    stage.collect()
