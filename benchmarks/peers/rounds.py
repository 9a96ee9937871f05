"""One round of each kind of case. A round returns its figures; CPU times are in microseconds per message sent."""

from __future__ import annotations

from collections.abc import Callable

from benchmarks.peers.bodies import total
from benchmarks.peers.cases import Case
from benchmarks.peers.load import TOPIC
from benchmarks.peers.servers import Deployment
from benchmarks.rig.child import Json, ask_all
from benchmarks.rig.figures import difference
from tests.support.cpu import resident_kib


def prepare(deployment: Deployment, case: Case, first: int, count: int) -> None:
    """Build a round's `count` messages per sender, with numbers from `first` on. A backlog is sent at once."""
    ask_all(deployment.senders + deployment.receivers, "prepare", first=first, count=count, size=case.body_bytes)
    if case.kind == "drain":
        (sender,), (receiver,) = deployment.senders, deployment.receivers
        receiver.ask("suspend")
        sender.ask("send", to=receiver.name)


def run(deployment: Deployment, case: Case, count: int) -> tuple[Json, dict[str, int]]:
    """Run the round that is prepared. Return the figures and the faults."""
    clients = deployment.senders + deployment.receivers
    figures = _KINDS[case.kind](deployment, case, count)
    faults = total(ask_all(clients, "check"))
    if case.kind == "live":
        figures["delivered"] = 1 - faults["lost"] / count
        faults["lost"] = 0
    if case.kind == "fleet":  # each message is from another host
        faults["disordered"] = 0
    return {**figures, "messages": count}, faults


def _stream(deployment: Deployment, case: Case, count: int) -> Json:
    """Time from the first send until every message is confirmed to its sender and received."""
    before = deployment.cpu_s()
    for receiver in deployment.receivers:
        receiver.send("receive")
    for sender, receiver in zip(deployment.senders, deployment.receivers, strict=False):
        sender.send("send", to=TOPIC if case.subscribers else receiver.name)
    sent = [sender.answer() for sender in deployment.senders]
    received = [receiver.answer() for receiver in deployment.receivers]
    seconds = max(each["ended"] for each in sent + received) - min(each["began"] for each in sent)
    messages = count * case.pairs
    return {"rate": messages / seconds, **_costs(deployment, before, messages)}


def _drain(deployment: Deployment, case: Case, count: int) -> Json:
    """Time from the receiver's call to reconnect until it has received the messages that were sent in its absence."""
    (receiver,) = deployment.receivers
    before = deployment.cpu_s()
    received = receiver.ask("receive", resume=True)
    costs = _costs(deployment, before, count)
    return {"rate": count / _seconds(received), "server_us": costs["server_us"], "receiver_us": costs["receiver_us"]}


def _round_trip(deployment: Deployment, case: Case, count: int) -> Json:
    """Time each message and its echo. A round trip counts as two messages."""
    (sender,), (receiver,) = deployment.senders, deployment.receivers
    before = deployment.cpu_s()
    receiver.send("receive", reply_to=sender.name)
    sent = sender.ask("ping", to=receiver.name)
    receiver.answer()
    return {**sent["trips"], **_costs(deployment, before, 2 * count)}


def _offer(deployment: Deployment, case: Case, count: int) -> Json:
    """Send single messages at the case's rate. `offered` is the rate that the sender achieved."""
    (sender,), (receiver,) = deployment.senders, deployment.receivers
    before = deployment.cpu_s()
    receiver.send("receive")
    sent = sender.ask("offer", to=receiver.name, rate=case.rate)
    receiver.answer()
    return {"offered": count / _seconds(sent), **_costs(deployment, before, count)}


def _fleet(deployment: Deployment, case: Case, count: int) -> Json:
    """Let the hosts send in turn. The times are those until a host's confirmation, in the slowest process."""
    fleets, (receiver,) = deployment.senders, deployment.receivers
    _station_figures(deployment)
    before = deployment.cpu_s()
    receiver.send("receive")
    for start, fleet in enumerate(fleets):
        fleet.send(
            "send_in_turn", to=receiver.name, start=start, stop=-1, step=len(fleets), rate=case.rate / len(fleets)
        )
    sent = [fleet.answer() for fleet in fleets]
    # The receiver stops at the last message, so that one follows all others.
    fleets[0].ask("send_in_turn", to=receiver.name, start=-1, stop=count, step=1, rate=0)
    receiver.answer()
    return {
        **_costs(deployment, before, count),
        "offered": count / max(map(_seconds, sent)),
        "host_kib": (sum(map(resident_kib, deployment.pids)) - deployment.unattached_kib) / case.hosts,
        **{name: max(each["waits"][name] for each in sent) for name in sent[0]["waits"]},
        **_station_figures(deployment),
    }


def _station_figures(deployment: Deployment) -> Json:
    """Return the figures that a station has measured since the last call; nothing for another server."""
    if not deployment.stations:
        return {}
    ticks, answers = (deployment.stations[0].ask(meter) for meter in ("ticks", "answers"))
    return {"pause_ms": ticks["pause_ms"], "station_p99_ms": answers["p99_ms"], "busy": answers["busy"]}


def _seconds(timed: Json) -> float:
    return float(timed["ended"] - timed["began"])


def _costs(deployment: Deployment, before: Json, messages: int) -> Json:
    used = difference(deployment.cpu_s(), before)
    used["clients"] = used["sender"] + used["receiver"]
    return {f"{role}_us": 1e6 * seconds / messages for role, seconds in used.items()}


_KINDS: dict[str, Callable[[Deployment, Case, int], Json]] = {
    "stream": _stream,
    "drain": _drain,
    "round trip": _round_trip,
    "paced": _offer,
    "live": _offer,
    "fleet": _fleet,
}
