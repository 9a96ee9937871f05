"""Judge a `History`. This does no I/O, and knows nothing of the stations' internals."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from tests.soak.operations.history import NEVER, SIGN_UP, Answer, Attempt, History, Inventory, Notice, Sent, Span, Trial

WITNESSES_SHOWN = 3


class Finding(NamedTuple):
    kind: str
    witness: str
    excuse: str | None = None


@dataclass
class Verdict:
    violations: dict[str, list[str]] = field(default_factory=dict)
    """The witnesses of each kind."""
    excused: Counter[str] = field(default_factory=Counter)

    def failures(self) -> list[str]:
        return [f"{kind} ({len(of)}): {'; '.join(of[:WITNESSES_SHOWN])}" for kind, of in self.violations.items()]


def check(history: History) -> Verdict:
    verdict = Verdict()
    for rule in (_configurations, _answers, _readiness, _receipts, _losses, _order, _leaks, _notices, _trials):
        for kind, witness, excuse in rule(history):
            if excuse:
                verdict.excused[f"{kind}, {excuse}"] += 1
            else:
                verdict.violations.setdefault(kind, []).append(witness)
    return verdict


# ---- what operators saw ----


def _configurations(history: History) -> Iterator[Finding]:
    for station, inventory in history.inventories.items():
        yield from _hosts(history, station, inventory)
        yield from _lists(history, station, inventory)


def _hosts(history: History, station: str, inventory: Inventory) -> Iterator[Finding]:
    for name, account in history.accounts.items():
        if account.is_forgotten:
            if name in inventory.hosts:
                yield Finding("host not forgotten", f"{name} at {station}")
        elif (host := inventory.hosts.get(name)) is None:
            yield Finding("lost host", f"{name} at {station}")
        elif account.erasure:
            if account.erasure.end < NEVER and not (host["erased"] and host["revoked"]):
                yield Finding("lost erasure", f"{name} at {station}")
        elif host["revoked"] or host["public_key"] != account.key:
            yield Finding("lost key", f"{name} at {station}")
    for name in inventory.admitted:
        yield Finding("withdrawn key works", f"{name} at {station}")


def _lists(history: History, station: str, inventory: Inventory) -> Iterator[Finding]:
    for group, members in history.groups.items():
        for name in sorted(members ^ inventory.groups.get(group, set())):
            witness = f"{name} is {'not ' * (name in members)}in @{group} at {station}"
            yield Finding("wrong membership", witness)
    for topic, receivers in history.receivers.items():
        if (found := inventory.receivers.get(topic)) != receivers:
            yield Finding("wrong permission", f"{topic} is for {found} at {station}")


def _answers(history: History) -> Iterator[Finding]:
    numbers: dict[str, int] = {}
    for answer in history.answers:
        witness = f"{answer.host} at {answer.station}, {answer.span}"
        if answer.refusal:
            yield Finding("refused change", f"{witness}: {answer.refusal}", _cut_off(history, answer.host, answer.span))
        elif numbers.setdefault(answer.host, answer.number) != answer.number:
            yield Finding("second host number", witness, _enrolled_alone(history, answer))
    owners: dict[int, str] = {}
    for name, number in numbers.items():
        if owners.setdefault(number, name) != name:
            yield Finding("reused host number", f"{owners[number]} and {name}")
    for station, inventory in history.inventories.items():
        for name, number in numbers.items():
            if name in inventory.hosts and inventory.hosts[name]["number"] != number:
                yield Finding("changed host number", f"{name} at {station}")


def _readiness(history: History) -> Iterator[Finding]:
    for ready in history.readiness:
        if ready.lacking:
            was_alone = not ready.is_new and all(_cut_off(history, name, ready.span) for name in ready.lacking)
            kind = f"ready too early after a {'join' if ready.is_new else 'start'}"
            witness = f"{ready.station} lacked {len(ready.lacking)} hosts, {ready.span}"
            yield Finding(kind, witness, "no peer" if was_alone else None)


# ---- what applications saw ----


def _receipts(history: History) -> Iterator[Finding]:
    for number, sent in enumerate(history.sent):
        witness = history.describe(number)
        erased = _erased(history, sent.sender, sent.span.end)
        if sent.state == "stored":
            if not _may_send(history, sent):
                yield Finding("forbidden message stored", witness)
        elif sent.state == "refused":
            if _may_send(history, sent):
                excuse = erased or _erased(history, sent.to, sent.span.end) or _cut_off(history, sent.to, sent.span)
                yield Finding("refused message", f"{witness}: {sent.reason}", excuse)
        elif sent.state != "pending" or history.is_drained:
            excuse = "device replaced" if sent.state == "abandoned" else erased
            yield Finding("no receipt", f"{witness} is {sent.state}", excuse)


def _losses(history: History) -> Iterator[Finding]:
    if not history.is_drained:
        return
    delivered = {(delivery.host, delivery.message) for delivery in history.deliveries}
    newest = {(host, *_stream(history.sent[number])): number for host, number in sorted(delivered)}
    for host, number in history.due_deliveries():
        if (host, number) not in delivered:
            sent = history.sent[number]
            kind = f"lost {'direct' if sent.to else 'topic'} message"
            excuse = _erased(history, host) or _withdrawn(history, host, sent.topic)
            is_gap = number < newest.get((host, *_stream(sent)), 0)  # a withdrawal only cuts off the end
            yield Finding(kind, f"{host} lacks {history.describe(number)}", None if is_gap else excuse)


def _stream(sent: Sent) -> tuple[str, str | None]:
    return sent.sender, sent.topic


def _order(history: History) -> Iterator[Finding]:
    devices: dict[tuple[str, int], int] = {}
    newest: dict[tuple[str, str], int] = {}
    for delivery in history.deliveries:
        host, number, sent = delivery.host, delivery.message, history.sent[delivery.message]
        witness = f"{host} got {history.describe(number)}"
        if (device := devices.get((host, number))) is not None:
            yield Finding("duplicate", witness, "device replaced" if device != delivery.device else None)
        elif number < newest.get((host, sent.sender), 0):
            yield Finding("out of order", witness, "device replaced" if sent.state == "abandoned" else None)
        else:
            newest[host, sent.sender] = number
        devices[host, number] = delivery.device


def _leaks(history: History) -> Iterator[Finding]:
    for delivery in history.deliveries:
        host, sent = delivery.host, history.sent[delivery.message]
        is_recipient = host == sent.to or host in history.permitted.get(sent.topic, ())
        ends = (history.withdrawals.get((host, sent.topic)), history.accounts[host].erasure)
        is_over = any(end and _all_knew(history, end.end, sent.span.start) for end in ends)
        if not is_recipient or is_over or not _may_send(history, sent):
            yield Finding("forbidden delivery", f"{host} got {history.describe(delivery.message)}")


def _notices(history: History) -> Iterator[Finding]:
    for notice in history.notices:
        if finding := _judge_notice(history, notice):
            yield finding


def _judge_notice(history: History, notice: Notice) -> Finding | None:
    host, topic, span = notice.host, notice.topic, notice.span
    witness = f"{host}{f' on {topic}' * bool(topic)}, {span}"
    is_forbidden = topic in history.permitted and host not in history.permitted[topic]
    excuse = _erased(history, host, span.end) or _withdrawn(history, host, topic, span.end)
    if notice.kind == "subscribed":
        return Finding("forbidden subscription", witness) if is_forbidden else None
    if is_forbidden:
        return None
    if notice.kind == "refused":
        return Finding("refused subscription", witness, excuse or _cut_off(history, host, span))
    if notice.kind == "ended":
        return Finding("ended subscription", witness, excuse)
    is_new_device = notice.kind == "StateLost" and notice.device > 0
    return Finding(notice.kind, witness, "device replaced" if is_new_device else excuse)


def _may_send(history: History, sent: Sent) -> bool:
    return not history.groups["backend"].isdisjoint((sent.sender, sent.to))


# ---- what both saw during a fault ----


def _trials(history: History) -> Iterator[Finding]:
    for trial in history.trials:
        for kind, witness, _ in (*_failures(history, trial), *find_stalls(history, trial)):
            yield Finding(f"{kind} during {trial.name}", witness)


def _failures(history: History, trial: Trial) -> Iterator[Finding]:
    for attempt in history.attempts_in(trial):
        if attempt.error:
            yield Finding(f"failed {_subject(attempt)}", f"at {attempt.station}, {attempt.span}: {attempt.error}")
    if trial.stayed_ready:
        yield Finding("ready station", str(trial.span))


def find_stalls(history: History, trial: Trial) -> Iterator[Finding]:
    """Yield what was unfinished at the end of a trial, or is unfinished now if the trial goes on."""
    end, due = trial.span.end, Span(trial.span.start, trial.measured.end)
    for attempt in history.attempts_in(trial):
        if attempt.span.end >= end:
            yield Finding(f"stalled {_subject(attempt)}", f"at {attempt.station}, {attempt.span}")
    noticed = {(notice.host, notice.topic, notice.kind) for notice in history.notices if notice.span.end < end}
    for host, topic, kind in trial.awaited:
        if (host, topic, kind) not in noticed:
            yield Finding("stalled subscription", f"{host} lacks `{kind}` on {topic}")
    judged = {
        n: sent for n, sent in enumerate(history.sent) if sent.span.start in due and sent.sender not in trial.exempt
    }
    for number, sent in judged.items():
        if sent.span.end >= end:
            yield Finding("stalled receipt", history.describe(number))
    delivered = {(delivery.host, delivery.message) for delivery in history.deliveries if delivery.at < end}
    for host, number in history.due_deliveries():
        is_missing = number in judged and host not in trial.exempt and (host, number) not in delivered
        if is_missing and not _withdrawn(history, host, judged[number].topic, end):
            yield Finding("stalled delivery", f"{host} lacks {history.describe(number)}")


def _subject(attempt: Attempt) -> str:
    return "sign-up" if attempt.command == SIGN_UP else attempt.command


# ---- excuses ----


def _erased(history: History, host: str | None, by: float = NEVER) -> str | None:
    account = history.accounts.get(host)
    return "host erased" if account and account.erasure and account.erasure.start <= by else None


def _withdrawn(history: History, host: str, topic: str | None, by: float = NEVER) -> str | None:
    withdrawal = history.withdrawals.get((host, topic))
    return "permission withdrawn" if withdrawal and withdrawal.start <= by else None


def _cut_off(history: History, host: str | None, span: Span) -> str | None:
    """A station that reaches no peer need not know a recent host."""
    return "no peer" if _is_recent(history, host, span) and any(map(span.overlaps, history.isolations)) else None


def _enrolled_alone(history: History, answer: Answer) -> str | None:
    """A command also works on the store of a stopped station, which can ask no peer."""
    was_down = any(map(answer.span.overlaps, history.downtimes.get(answer.station, ())))
    if answer.by_command and was_down and _is_recent(history, answer.host, answer.span):
        return "station stopped"
    return _cut_off(history, answer.host, answer.span)


def _is_recent(history: History, host: str | None, span: Span) -> bool:
    return host in history.accounts and not _all_knew(history, history.accounts[host].enrolled_at, span.start)


def _all_knew(history: History, changed_at: float, by: float) -> bool:
    return any(changed_at <= sync.start and sync.end <= by for sync in history.syncs)
