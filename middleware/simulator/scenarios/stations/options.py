"""Options of the full-system scenarios.

An override changes only that option: values that are derived from other options use the drawn values.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.model.host_frames import PACKS_VERSION
from roamcast.middleware.model.settings import AUTO_COPIES, DAY, MS, SECOND, Settings
from roamcast.middleware.simulator.engine.links import LinkModel
from roamcast.middleware.simulator.engine.result import RunOptions
from roamcast.middleware.simulator.scenarios.runner import Draw, require_one_of

SCENARIOS = (
    "mixed",
    "few",
    "long",
    "group",
    "topics",
    "mixed-live",
    "composite",
    "failover",
    "ttl",
    "revocations",
    "upgrade",
    "arrival",
)
BASE_SCENARIOS = ("mixed", "mixed", "mixed", "few", "few", "group")
"""The scenarios to which `topics` and `mixed-live` add topics and live messages. One is drawn for each seed."""
FAILOVER_BASE_SCENARIOS = ("mixed", "few", "group", "topics", "topics", "topics", "mixed-live", "composite")
"""The scenarios to which `failover` adds an outage, and `upgrade` the forms of old stores. Each seed draws one."""
ARRIVAL_BASE_SCENARIOS = ("mixed", "few", "group", "group", "failover", "ttl", "revocations", "upgrade")
"""The scenarios in which `arrival` lets messages ask for reports. Each seed draws one."""
OUTAGES = ("kill", "freeze", "cut", "stop")


@dataclass(frozen=True, slots=True)
class Options(RunOptions):
    """The options of one seed.

    Times are microseconds, and probabilities range from 0 to 1. A `*_count` is the expected number of such events in
    the fault phase. Fields without a description go to `Settings`, `LinkModel` or `StationFaults`.
    """

    stations: int
    hosts: int
    late_hosts: int
    """Number of hosts that are enrolled during the fault phase."""
    messages: int
    duration: int
    """Length of the fault phase."""
    mail: float
    """Probability that a message is a direct message."""
    unknown: float
    """Probability that a direct message goes to a name that does not exist."""
    packs: float
    """Probability that a call sends several messages. With 0, the group admits agents that cannot read packs."""
    burst: float
    """Probability that a host sends 2 to 10 messages at once."""
    padding: int
    """Maximum number of bytes that a body has in addition to its label."""
    hops_count: int
    """Moves of a host to another station."""
    storm: float
    """Probability that a move is followed by another within about one round trip."""
    cuts_count: int
    """Broken host connections."""
    radio_delay: int
    radio_loss: float
    wired_delay: int
    wired_loss: float
    wired_repeat: float
    wired_slow: float
    partitions_count: int
    one_by_one: bool
    crash_per_effect: float
    crashes_count: int
    freezes_count: int
    full_per_write: float
    fulls_count: int
    """Periods in which a station's disk is full, so that it discards the entries of its peers."""
    kills_count: int
    kill_per_effect: float
    naps_count: int
    """Periods in which a host is suspended, detached, frozen or out of coverage."""
    wipes_count: int
    """Deletions of a host's state."""
    leaves_count: int
    """Hosts that end their membership."""
    revocations_count: int
    """Hosts that an operator revokes."""
    erase: float
    """Probability that a revoked host is also erased."""
    forget: float
    """Probability that the stations later forget a revoked host."""
    vanish: bool
    """Whether one host never comes back."""
    away: float
    """Probability that a host stays absent in the away phase."""
    restart_empty: bool
    """Whether a station is restarted after its log has drained."""
    lazy: float
    """Probability that a host's application consumes slowly and acknowledges late."""
    window_entries: int
    window_bytes: int
    frame_bytes: int
    spool_part_bytes: int
    send_window: int
    out_of_order_max: int
    nack_rows_max: int
    claims_tick: int
    claims_ticks_max: int
    spool_grace: int
    spool_behind_rows: int
    collect_interval: int
    collect_rows: int
    handoff_retry: int
    expiry: int
    """Time after which a host that is absent or does not read expires; 0 = never."""
    expiries_count: int
    """Times that an operator expires a host, at any station."""
    queue_max: int
    added_count: int
    """Stations that join."""
    retired_count: int
    """Stations that are retired."""
    lost_count: int
    """Stations that are declared lost."""
    lost_alive: bool
    """Whether those stations keep running."""
    release: bool
    """Whether the operator stops waiting for the hosts of lost stations as soon as the fault phase ends."""
    copies: int
    """Stations that must have a message before it counts as stored."""
    tokenless: float
    """Probability that the stations grant a host no resume token before the upgrade."""
    header_bytes: int
    """Size from which a direct message is replicated as a header-only entry before the upgrade; 0 = never."""
    strips_for_all: bool
    """Whether no peer gets such a body, so that every station that needs one must pull it."""
    upgrades: bool
    """Whether the upgrade, a restart of all stations, comes in the fault phase. Otherwise the run ends before it."""
    skew: int
    """Maximum error of a station's clock."""
    topics: int
    """Number of topics."""
    family: float
    """Probability that a use of a topic concerns a topic family or a wildcard instead."""
    on_topic: float
    """Probability that a message is sent on a topic."""
    retain: float
    """Probability that a topic message is retained."""
    clear: float
    """Probability that a retained message is empty and so clears the topic's retained message."""
    changes_count: int
    """Subscriptions and unsubscriptions."""
    lags: bool
    """Whether a station that lacks a part of the configuration (`catch_up`) takes itself to be in step."""
    catch_up: int
    """The longest time for which a started station lacks parts of its configuration; 0 if it never does."""
    rights_count: int
    """Permissions that are granted or revoked."""
    rights_spread: int
    """Maximum delay until a station learns of a permission change."""
    presence: bool
    presence_grace: int
    live: int
    """Expected number of live messages, or bursts of them."""
    live_delta: int
    live_skew: int
    live_entries: int
    live_loss: float
    """Probability that a live frame between stations is lost."""
    live_slow: float
    """Probability that it is delayed by up to delta."""
    live_steps: int
    """Expected number of times that a station's clock is set wrong and later corrected."""
    clusters: bool
    """Whether stations are arranged in clusters."""
    gateways_count: int
    """Crashes of an active gateway."""
    layouts_count: int
    """Changes of the cluster layout."""
    heartbeat: int
    stops_count: int
    """Orderly restarts of a station."""
    new_devices: float
    """Probability that a host is reinstalled during the outage. If it is not 0, a new host also starts then."""
    outage: str
    """One of `OUTAGES`: the way in which one station is taken out after the fault phase; empty for none."""
    outage_lead: int
    """The step ahead that the clock of that station takes shortly before."""
    outage_revokes: bool
    """Whether its hosts lose a permission to send meanwhile, which it learns only afterwards."""
    dead_link: bool
    """Whether the link between two stations then fails for a while."""
    expiring: float
    """Probability that a message has a lifetime."""
    confirm: float
    """Probability that a direct message asks for an arrival report."""

    def lifetime_errors(self) -> tuple[int, int]:
        """Return the most by which a lifetime may be shorter and longer than its sender asked.

        The stations' clocks differ. Each agent's estimate of its station's clock is also off by the time from HELLO to
        the reading of WELCOME at most, and a sender's by a round trip.
        """
        agent = self.agent_settings()
        estimate = agent.attach_timeout + agent.freeze
        return 2 * self.skew + estimate, 2 * self.skew + 2 * estimate

    def link_model(self) -> LinkModel:
        """Return the parameters of the links in the fault phase."""
        return LinkModel(
            radio_delay=(self.radio_delay // 10, self.radio_delay),
            radio_loss=self.radio_loss,
            radio_late=20 * self.radio_delay,
            queue_max=self.queue_max,
            notice_max=10 * self.radio_delay,
            wired_delay=(self.wired_delay // 10, self.wired_delay),
            wired_loss=self.wired_loss,
            wired_repeat=self.wired_repeat,
            wired_slow=self.wired_slow,
        )

    def settings(self) -> Settings:
        """Return the stations' settings, scaled down to the delays of the links."""
        expires = self.expiry or 30 * DAY
        return Settings(
            lowest_version=PACKS_VERSION if self.packs else Settings().lowest_version,
            window_entries=self.window_entries,
            window_bytes=self.window_bytes,
            frame_bytes=self.frame_bytes,
            claims_tick=self.claims_tick,
            claims_ticks_max=self.claims_ticks_max,
            nack_timeout=3 * self.claims_tick + 2 * self.wired_delay,
            poll_timeout=6 * self.claims_tick + 2 * self.wired_delay,
            poll_timeout_max=SECOND,
            copies=self.copies,
            failover_timeout=100 * MS + 4 * self.wired_delay,
            isolation_timeout=max(300 * MS, 3 * self.heartbeat // 2),
            send_window=self.send_window,
            out_of_order_max=self.out_of_order_max,
            nack_rows_max=self.nack_rows_max,
            nack_bytes_max=40 * self.nack_rows_max + 60,
            heartbeat=self.heartbeat,
            down_after=3 * self.heartbeat,
            presence_grace=self.presence_grace,
            spool_grace=self.spool_grace,
            spool_behind_rows=self.spool_behind_rows,
            away_max=expires,
            ephemeral_away_max=min(expires, 60 * SECOND),
            collect_interval=self.collect_interval,
            collect_rows=self.collect_rows,
            handoff_retry=self.handoff_retry,
            handoff_retry_max=max(self.handoff_retry, 500 * MS),
            pull_retry=self.handoff_retry,
            pull_retry_max=max(self.handoff_retry, 500 * MS),
            spool_part_bytes=self.spool_part_bytes,
            spool_parts_per_answer=1 + self.spool_part_bytes % 4,
            wait_interval=300 * MS,
            attach_interval=5 * MS,
            attach_burst=20,
            takeovers_max=1_000_000,
            silence_slack=500 * MS,
            live_delta=self.live_delta,
            live_skew=self.live_skew,
            live_entries=self.live_entries,
            clock_settle=200 * MS if self.expiry else 3_600 * SECOND,
        )

    def agent_settings(self) -> AgentSettings:
        """Return the agents' settings, scaled down to the delays of the links."""
        round_trip = 2 * self.radio_delay + 4 * self.wired_delay
        return AgentSettings(
            ack_entries=max(1, self.window_entries // 4),
            ack_delay=5 * self.radio_delay,
            ping_active=SECOND,
            ping_idle=SECOND,
            answer_timeout=max(500 * MS, 5 * round_trip),
            freeze=500 * MS,
            suspect_timeout=max(100 * MS, 2 * round_trip),
            wait_grace=SECOND,
            attach_timeout=max(50 * MS, 3 * round_trip),
            backoff=20 * MS,
            backoff_max=300 * MS,
            settled=300 * MS,
            hold_min=100 * MS,
            hold_max=300 * MS,
            timeout_backoff_max=0,
        )


def draw(scenario: str, seed: int, overrides: Mapping[str, Any] | None = None) -> Options:
    """Return the options of a seed. Raises ValueError for an unknown scenario or option."""
    require_one_of("scenario", scenario, SCENARIOS)
    source = Draw(Options, seed, overrides)
    is_arrival = scenario == "arrival"
    scenario = source.choice("arrival flavour", *ARRIVAL_BASE_SCENARIOS) if is_arrival else scenario
    is_failover = scenario in ("failover", "ttl")
    is_upgrade = scenario == "upgrade"
    lifetimes = _draw_lifetimes(source) if scenario == "ttl" else {"expiring": 0.0}
    revocations = {"revocations_count": source.choice("revocations", 1, 2, 4)} if scenario == "revocations" else {}
    scenario = "topics" if revocations else scenario
    scenario = source.choice("failover flavour", *FAILOVER_BASE_SCENARIOS) if is_failover or is_upgrade else scenario
    flavour = source.choice("flavour", *BASE_SCENARIOS) if scenario in ("topics", "mixed-live") else scenario
    flavour = "group" if scenario == "composite" else flavour
    drawn = (
        _draw(flavour, source)
        | _draw_operators(flavour, source)
        | _draw_topics(scenario, source)
        | _draw_live(scenario, source)
        | _draw_clusters(scenario, source)
        | revocations
        | {"packs": source.choice("packs", 0.0, 0.05, 0.15, 0.3)}
    )
    is_failover = is_failover or (is_upgrade and source.choice("upgrade outage", False, False, True))
    drawn |= _draw_failover(drawn, source) if is_failover else _NO_OUTAGE
    drawn |= (_draw_upgrade(source) if is_upgrade else _NO_UPGRADE) | lifetimes
    return source.build(drawn | (_draw_arrival(drawn, source) if is_arrival else {"confirm": 0.0}))


_NO_UPGRADE = {"tokenless": 0.0, "header_bytes": 0, "strips_for_all": False, "upgrades": False}
_NO_OUTAGE = {
    "stops_count": 0,
    "new_devices": 0.0,
    "outage": "",
    "outage_lead": 0,
    "outage_revokes": False,
    "dead_link": False,
}


def _draw_lifetimes(source: Draw[Options]) -> dict[str, Any]:
    """Draw the options of lifetimes. They are only as exact as the stations' clocks, so those are never far off."""
    pick = source.choice
    fixed = {"outage_lead": 0, "live_steps": 0}
    return {"expiring": pick("expiring", 0.2, 0.5, 1.0), "skew": pick("ttl skew", 0, 0, MS, 20 * MS), **fixed}


def _draw_arrival(drawn: Mapping[str, Any], source: Draw[Options]) -> dict[str, Any]:
    """Draw the requests for reports, and more of the events that end a backlog. No header-only entry can ask."""
    pick = source.choice
    has_operators = drawn["added_count"] or drawn["retired_count"] or drawn["lost_count"]
    return {
        "confirm": pick("confirm", 0.3, 1.0),
        "mail": pick("arrival mail", 0.6, 0.9),
        "header_bytes": 0,
        "expiries_count": 0 if has_operators else pick("arrival expiries", 0, 0, 2, 6),
        "leaves_count": pick("arrival leaves", 0, 0, 1),
    }


def _draw_upgrade(source: Draw[Options]) -> dict[str, Any]:
    """Draw the forms of old stores. Only a group that kept one copy made header-only entries."""
    pick = source.choice
    header_bytes = pick("header_bytes", 0, 0, 1, 100)
    return {
        "tokenless": pick("tokenless", 0.3, 0.6, 1.0, 1.0),
        "header_bytes": header_bytes,
        "strips_for_all": pick("strips_for_all", True, False),
        "upgrades": pick("upgrades", True, False),
        **({"copies": 1} if header_bytes else {}),
    }


def _draw_failover(drawn: Mapping[str, Any], source: Draw[Options]) -> dict[str, Any]:
    pick = source.choice
    return {
        "stations": max(2, drawn["stations"]),
        "stops_count": pick("stops", 0, 0, 2),
        "freezes_count": pick("failover freezes", 0, 2, 4),
        "partitions_count": pick("failover partitions", 0, 2, 6),
        "heartbeat": pick("failover heartbeat", 80 * MS, 250 * MS),
        "new_devices": pick("new_devices", 0.0, 0.2, 0.6),
        "outage": pick("outage", *OUTAGES),
        "outage_lead": 0 if drawn["live"] else pick("outage_lead", 0, 0, 600 * SECOND),
        "outage_revokes": bool(drawn["topics"]) and pick("outage_revokes", True, False),
        "dead_link": drawn["presence"] and pick("dead_link", True, False),
    }


def _draw(scenario: str, source: Draw[Options]) -> dict[str, Any]:
    few = scenario == "few"
    long = scenario == "long"
    group = scenario == "group"
    pick = source.choice
    between = source.integer

    messages = between("messages", 150, 400) if long else between("messages", 8, 50)
    pace = pick("pace", 500, 2 * MS, 8 * MS, 30 * MS)
    duration = min(max(messages * pace, 200 * MS), 20 * SECOND if long else 3 * SECOND)
    effort = 4 if long else 1
    expiry = 0 if group else pick("expiry", 0, 0, 0, 0, 0, 0, 50 * MS, 300 * MS)
    return {
        "stations": between("stations", 1 if group else 2, 4 if group or few else 6),
        "hosts": between("hosts", 1, 3) if few else between("hosts", 1, 12),
        "late_hosts": pick("late_hosts", 0, 0, 1, 2),
        "messages": messages,
        "duration": duration,
        "mail": pick("mail", 0.0, 0.3, 0.6, 0.9),
        "unknown": pick("unknown", 0.0, 0.0, 0.1),
        "burst": pick("burst", 0.0, 0.1, 0.5),
        "padding": pick("padding", 0, 20, 200),
        "hops_count": between("hops", 10, 60) if few else effort * between("hops", 0, 30),
        "storm": pick("storm", 0.0, 0.3, 0.7),
        "cuts_count": effort * between("cuts", 0, 12),
        "radio_delay": pick("radio_delay", MS, 4 * MS, 15 * MS),
        "radio_loss": pick("radio_loss", 0.0, 0.0, 0.01, 0.1),
        "wired_delay": pick("wired_delay", MS, 5 * MS, 20 * MS),
        "wired_loss": pick("wired_loss", 0.0, 0.05, 0.3),
        "wired_repeat": pick("wired_repeat", 0.0, 0.05, 0.3),
        "wired_slow": pick("wired_slow", 0.0, 0.05, 0.2),
        "partitions_count": effort * pick("partitions", 0, 0, 1, 3),
        "one_by_one": pick("one_by_one", True, False),
        "crash_per_effect": pick("crash_per_effect", 0.0, 0.0, 0.002, 0.01),
        "crashes_count": effort * pick("crashes", 0, 1, 3, 6),
        "freezes_count": effort * pick("freezes", 0, 0, 2),
        "full_per_write": pick("full_per_write", 0.0, 0.0, 0.0, 0.01),
        "fulls_count": effort * pick("fulls", 0, 0, 0, 2),
        "kills_count": effort * pick("kills", 0, 0, 2, 5),
        "kill_per_effect": pick("kill_per_effect", 0.0, 0.0, 0.005),
        "naps_count": effort * pick("naps", 0, 1, 4),
        "wipes_count": pick("wipes", 0, 0, 0, 0, 1, 2),
        "leaves_count": pick("leaves", 0, 0, 0, 0, 0, 1),
        "revocations_count": 0,
        "erase": pick("erase", 0.0, 0.5, 1.0),
        "forget": pick("forget", 0.5, 1.0),
        "vanish": between("vanish", 0, 9) == 0,
        "away": pick("away", 0.0, 0.3, 0.6, 1.0),
        "restart_empty": pick("restart_empty", True, False),
        "lazy": pick("lazy", 0.0, 0.3, 1.0),
        "window_entries": pick("window_entries", 1, 2, 4, 8, 512, 512),
        "window_bytes": pick("window_bytes", 300, 2_000, 1 << 20, 1 << 20),
        "frame_bytes": pick("frame_bytes", 100, 400, 48 << 10),
        "spool_part_bytes": pick("spool_part_bytes", 50, 300, 1_001),
        "send_window": pick("send_window", 1, 2, 8, 1_024, 1_024),
        "out_of_order_max": pick("out_of_order_max", 1, 3, 8, 1_024),
        "nack_rows_max": pick("nack_rows_max", 1, 3, 256),
        "claims_tick": pick("claims_tick", MS, 5 * MS, 20 * MS),
        "claims_ticks_max": pick("claims_ticks_max", 20, 50, 50),
        "spool_grace": pick("spool_grace", 10 * MS, 60 * MS, 400 * MS),
        "spool_behind_rows": pick("spool_behind_rows", 2, 10, 100),
        "collect_interval": pick("collect_interval", 10 * MS, 80 * MS, 400 * MS),
        "collect_rows": pick("collect_rows", 3, 20, 1_000),
        "handoff_retry": pick("handoff_retry", 15 * MS, 60 * MS),
        "expiry": expiry,
        "expiries_count": 0 if group else pick("expiries", *[0] * 15, 4),
        "queue_max": pick("queue_max", 3, 1_000, 1_000, 1_000),
        "skew": pick("skew", 0, 50 * MS, 5 * SECOND),
    }


def _draw_operators(scenario: str, source: Draw[Options]) -> dict[str, Any]:
    pick = source.choice
    group = scenario == "group"
    return {
        "copies": pick("copies", AUTO_COPIES, AUTO_COPIES, AUTO_COPIES, AUTO_COPIES, 2, 1),
        "added_count": pick("added", 0, 1, 1, 2, 3) if group else 0,
        "retired_count": pick("retired", 0, 0, 1, 1, 2) if group else 0,
        "lost_count": pick("lost", 0, 0, 1, 1, 2) if group else 0,
        "lost_alive": pick("lost_alive", True, False, False),
        "release": pick("release", True, False),
    }


def _draw_topics(scenario: str, source: Draw[Options]) -> dict[str, Any]:
    pick = source.choice
    topics = pick("topics", 1, 1, 2, 3) if scenario in ("topics", "mixed-live") else 0
    return {
        "topics": topics,
        "family": pick("family", 0.0, 0.0, 0.5, 0.9) if topics else 0.0,
        "on_topic": pick("on_topic", 0.4, 0.6, 0.9) if topics else 0.0,
        "retain": pick("retain", 0.0, 0.3, 0.7),
        "clear": pick("clear", 0.0, 0.0, 0.2),
        "changes_count": source.integer("changes", 4, 40) if topics else 0,
        "rights_count": pick("rights", 0, 0, 3, 8, 15) if topics else 0,
        "lags": pick("lags", False, True),
        "catch_up": pick("catch_up", 0, 5 * MS, 50 * MS, 200 * MS) if topics or scenario == "group" else 0,
        "rights_spread": pick("rights_spread", 0, 5 * MS, 50 * MS, 400 * MS),
        "presence": bool(topics) and pick("presence", True, False),
        "presence_grace": pick("presence_grace", 5 * MS, 50 * MS, 300 * MS),
    }


def _draw_live(scenario: str, source: Draw[Options]) -> dict[str, Any]:
    """Draw the live options. Clock errors are as large as the stations tolerate, less a margin for timestamps."""
    if scenario != "mixed-live":
        fixed = {"live_delta": 500 * MS, "live_skew": 50 * MS, "live_entries": 4}
        return {"live": 0, **fixed, "live_loss": 0.0, "live_slow": 0.0, "live_steps": 0}
    pick = source.choice
    skew = pick("live_skew", 0, 2 * MS, 20 * MS)
    return {
        "live": source.integer("live", 10, 120),
        "live_delta": pick("live_delta", 30 * MS, 100 * MS, 400 * MS),
        "live_loss": pick("live_loss", 0.0, 0.1, 0.3),
        "live_slow": pick("live_slow", 0.0, 0.1, 0.5),
        "live_entries": pick("live_entries", 0, 1, 4, 4),
        "live_steps": pick("live_steps", 0, 0, 1, 4),
        "wired_loss": pick("live_wired_loss", 0.0, 0.0, 0.0, 0.05, 0.3),
        "duration": pick("live_duration", 600 * MS, 1500 * MS, 3 * SECOND),
        "skew": skew,
        "live_skew": 2 * skew + MS,
    }


def _draw_clusters(scenario: str, source: Draw[Options]) -> dict[str, Any]:
    if scenario != "composite":
        return {"clusters": False, "gateways_count": 0, "layouts_count": 0, "heartbeat": SECOND}
    pick = source.choice
    return {
        "clusters": True,
        "stations": pick("composite stations", 3, 4, 5, 5, 6, 6, 7, 8, 9),
        "gateways_count": pick("gateways", 0, 1, 2, 4),
        "layouts_count": pick("layouts", 0, 0, 1, 2),
        "duration": pick("composite duration", 300 * MS, SECOND, 2 * SECOND),
        "heartbeat": pick("heartbeat", 80 * MS, 250 * MS, SECOND),
    }
