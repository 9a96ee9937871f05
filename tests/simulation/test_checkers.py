"""The delivery checker on small traces: correct ones, and an incorrect one with its expected witness for each rule."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from roamcast.middleware.simulator.checkers.chains import chain
from roamcast.middleware.simulator.checkers.delivery import DeliveryChecker
from roamcast.middleware.simulator.engine.result import Violation

HOSTS = ["h1", "h2", "h3"]


def checked(*lines: str, gaps: bool = False, hosts: list[str] | None = None) -> DeliveryChecker:
    """Return a checker that has seen h1 to h3 join at time 0, and then `lines` at the times 10, 11, ..."""
    checker = DeliveryChecker(gaps_allowed=gaps)
    for host in hosts or HOSTS:
        checker.observe((0, "member", host))
        checker.observe((0, "boot", host))
    for time, line in enumerate(lines, start=10):
        observe(checker, time, line)
    return checker


def observe(checker: DeliveryChecker, time: int, line: str) -> None:
    """Pass a line such as 'h1 sends m1', 'h1 mails m1 to h2' or 'h1 receives m1' to the checker as an event."""
    match line.split():
        case [host, "sends", label]:
            checker.observe((time, "sent", host, label, None, True))
        case [host, "mails", label, "to", name]:
            known = True if name in checker.current else False if name == "nobody" else None
            checker.observe((time, "sent", host, label, name, known))
        case [host, "receives", label]:
            checker.observe((time, "delivered", host, label))
        case [host, "acknowledges", label]:
            checker.observe((time, "acked", host, label))
        case [host, "learns", label, "stored" | "unknown" as what]:
            checker.observe((time, "receipt", host, label, what))
        case [host, "learns", label, "refused", "by", row]:
            checker.observe((time, "refused", host, label, row))
        case [host, "withholds", label]:
            checker.observe((time, "withheld", host, label))
        case [host, "restarts"]:
            checker.observe((time, "boot", host))
        case [host, "misses"]:
            checker.observe((time, "gap", host))
        case [host, "forgets", *carried]:
            checker.observe((time, "identity", host, "unknown here", *carried))
        case [host, "is", "wiped"]:
            checker.observe((time, "identity", host, "wiped"))
            checker.observe((time, "boot", host))
        case [host, "leaves"]:
            checker.observe((time, "left", host))
        case _:
            raise AssertionError(line)


def everybody(label: str) -> list[str]:
    return [f"{host} {verb} {label}" for host in HOSTS for verb in ("receives", "acknowledges")]


def test_a_good_trace() -> None:
    lines = ["h1 sends m1", *everybody("m1"), "h2 sends m2", *everybody("m2"), "h3 mails m3 to h3"]
    checker = checked(*lines, "h3 receives m3", "h3 acknowledges m3")
    assert checker.missing(HOSTS) is None
    checker.finish(HOSTS)
    assert checker.deliveries == 7


def test_the_loss_of_a_subscription_needs_a_receipt_unless_it_was_refused() -> None:
    checker = checked(hosts=["h1"])
    checker.observe((10, "sent", "h1", "m1", "h1", True, "t", "sub"))
    observe(checker, 11, "h1 learns m1 stored")
    checker.observe((12, "changed", "h1", "m1", "refused"))
    checker.losses = SimpleNamespace(bodies=set(), gone=lambda label: True)
    assert checker.unreported(["h1"]) == "h1 was notified that m1 is stored, and not that it is lost"
    observe(checker, 12, "h1 learns m1 refused by 2:1")
    assert checker.unreported(["h1"]) is None


BAD: list[tuple[str, list[str], list[str]]] = [
    (
        "order",
        ["h1 sends m1", "h2 receives m1", "h2 sends m2", "h3 receives m2"],
        ["m1 before m2 because h2 received m1 before it sent m2", "h3 received m2 without m1"],
    ),
    (
        "order",
        ["h1 mails m1 to h3", "h1 sends m2", "h2 receives m2", "h2 mails m3 to h3", "h3 receives m3"],
        [
            "m1 before m3 because h1 sent m1 before it sent m2, h2 received m2 before it sent m3",
            "h3 received m3 without m1",
        ],
    ),
    (
        "order",
        ["h1 sends m1", "h1 sends m2", "h2 receives m2"],
        ["m1 before m2 because h1 sent m1 before it sent m2", "h2 received m2 without m1"],
    ),
    (
        "twice",
        ["h1 sends m1", "h2 receives m1", "h2 receives m1"],
        ["h2 had received m1 at 11 us (since not acknowledged)", "h2 received it again at 12 us"],
    ),
    (
        "twice",
        ["h1 sends m1", "h2 receives m1", "h2 acknowledges m1", "h2 restarts", "h2 receives m1"],
        ["h2 had received m1 at 11 us (since acknowledged)", "h2 received it again at 14 us"],
    ),
    (
        "wrong recipient",
        ["h1 mails m1 to h2", "h3 receives m1"],
        ["m1 is a direct message from h1 to h2", "h3 received it"],
    ),
    ("never sent", ["h1 receives m9"], ["h1 received m9, which nobody has sent"]),
    (
        "refused wrongly",
        ["h1 mails m1 to h2", "h1 learns m1 refused by 1/1"],
        ["m1 of h1 to h2 was refused", "it could be delivered"],
    ),
    (
        "refused wrongly",
        ["h1 sends m1", "h2 sends m2", "h2 leaves", "h2 withholds m2", "h1 withholds m1"],
        ["m1 of h1 was refused unsent", "h1 is still a member"],
    ),
    (
        "refused wrongly",
        ["h1 mails m1 to h2", "h1 leaves", "h1 learns m1 refused by nothing"],
        ["m1 of h1 to h2 was refused", "it could be delivered"],
    ),
    (
        "refused and delivered",
        ["h1 mails m1 to h2", "h1 leaves", "h1 withholds m1", "h2 receives m1"],
        ["m1 to h2 was refused, yet h2 received it"],
    ),
    (
        "refused twice",
        ["h1 mails m1 to nobody", "h1 learns m1 refused by 1/1", "h1 learns m1 refused by 2/7"],
        ["m1 of h1 was refused by 1/1 and by 2/7"],
    ),
    (
        "refused to another",
        ["h1 mails m1 to nobody", "h2 learns m1 refused by 1/1"],
        ["m1 was sent by h1", "h2 was notified of a refusal"],
    ),
    (
        "gap without cause",
        ["h1 misses"],
        ["h1 was notified of a gap at 10 us", "nothing can expire in this run"],
    ),
    (
        "state lost",
        ["h1 forgets"],
        [
            "h1 was notified at 10 us that its session is unknown",
            "its state was never lost, and nothing can expire in this run",
        ],
    ),
    ("acknowledged unseen", ["h1 acknowledges m1"], ["h1 acknowledged m1 without having received it"]),
]


@pytest.mark.parametrize(("rule", "lines", "witness"), BAD)
def test_an_incorrect_event_is_reported_at_once_with_its_witness(
    rule: str, lines: list[str], witness: list[str]
) -> None:
    checked(*lines[:-1])
    with pytest.raises(Violation) as caught:
        checked(*lines)
    assert (caught.value.rule, caught.value.witness) == (rule, witness)


def test_the_witness_is_the_shortest_chain() -> None:
    detour = ["h1 sends m1", "h2 receives m1", "h2 sends m2", "h3 receives m1", "h3 receives m2", "h3 sends m3"]
    checker = checked(*detour)
    assert chain(checker.identities, checker.by_label, checker.by_label["m1"], checker.by_label["m3"]) == [
        "h3 received m1 before it sent m3"
    ]


def test_unacknowledged_messages_may_be_delivered_again_after_a_restart() -> None:
    checker = checked("h1 sends m1", "h2 receives m1", "h2 restarts", "h2 receives m1", "h2 acknowledges m1")
    assert checker.missing(["h2"]) is None


def test_order_holds_again_after_a_restart() -> None:
    lines = ["h1 sends m1", "h1 sends m2", "h2 receives m1", "h2 receives m2", "h2 restarts", "h2 receives m2"]
    with pytest.raises(Violation, match="h2 received m2 without m1"):
        checked(*lines)


PENDING: list[tuple[list[str], list[str], bool]] = [
    (["h1 sends m1"], ["h1", "h2"], True),  # its sender came back
    (["h1 sends m1"], ["h2"], False),  # the sender is absent, and there is no evidence that the message left it
    (["h1 sends m1", "h1 learns m1 unknown"], ["h1", "h2"], False),
    (["h1 sends m1", "h1 learns m1 stored", "h1 learns m1 unknown"], ["h2"], True),
    (["h1 sends m1", "h1 learns m1 unknown", "h3 receives m1"], ["h2"], True),  # another host has received it
    (["h1 sends m1", "h2 receives m1"], ["h1", "h2"], True),  # delivered, but never acknowledged
    (["h1 mails m1 to h3"], ["h1", "h2"], False),
    (["h1 mails m1 to h2"], ["h1", "h2"], True),
]


@pytest.mark.parametrize(("lines", "back", "pending"), PENDING)
def test_which_messages_must_be_delivered(lines: list[str], back: list[str], pending: bool) -> None:
    checker = checked(*lines)
    if not pending:
        checker.finish(back)
        return
    with pytest.raises(Violation) as caught:
        checker.finish(back)
    assert caught.value.rule == "lost"
    assert caught.value.witness[0].startswith("m1 is ")


def test_a_message_of_a_vanished_sender_must_arrive_only_once_it_is_stored() -> None:
    checker = checked("h1 sends m1", "h2 sends m2", "h2 receives m2", "h2 acknowledges m2")
    checker.finish(["h2"])
    observe(checker, 50, "h1 learns m1 stored")
    with pytest.raises(Violation, match="its receipt is 'stored'"):
        checker.finish(["h2"])


def test_a_refusal_must_arrive_while_the_sender_is_running() -> None:
    checker = checked("h1 mails m1 to nobody")
    assert checker.missing(HOSTS) == ("h1", "m1")
    observe(checker, 50, "h1 learns m1 refused by 1/1")
    observe(checker, 51, "h1 learns m1 refused by 1/1")
    assert checker.missing(HOSTS) is None


def test_a_message_to_a_newly_enrolled_host_is_either_refused_or_delivered() -> None:
    checker = checked("h1 mails m1 to h4")
    checker.observe((40, "member", "h4"))
    assert checker.missing([*HOSTS, "h4"]) == ("h1", "m1")
    observe(checker, 50, "h1 learns m1 refused by 1/1")
    checker.finish([*HOSTS, "h4"])
    with pytest.raises(Violation) as caught:
        observe(checker, 51, "h4 receives m1")
    assert caught.value.rule == "refused and delivered"


def test_a_gap_excuses_what_was_sent_before_it_and_nothing_else() -> None:
    lines = ["h1 sends m1", "h1 sends m2", "h2 misses", "h2 receives m2", "h2 acknowledges m2"]
    checker = checked(*lines, gaps=True)
    checker.finish(["h2"])
    with pytest.raises(Violation, match="h2 received m2 first and m1 at"):
        observe(checker, 40, "h2 receives m1")  # a skipped message must not arrive later
    with pytest.raises(Violation, match="lost"):
        checked("h2 misses", "h1 sends m1", gaps=True).finish(["h1", "h2"])


def test_a_late_member_needs_only_the_messages_sent_after_it_joined() -> None:
    checker = checked("h1 sends m1", *everybody("m1"), "h1 sends m2", *everybody("m2"))
    checker.observe((90, "member", "h4"))
    checker.finish([*HOSTS, "h4"])
    observe(checker, 95, "h1 sends m3")
    assert checker.missing(["h4"]) is None  # nobody is known to have stored it, and its sender is not among those back
    assert checker.missing(["h1", "h4"]) == ("h1", "m3")


def test_a_new_incarnation_has_its_own_history() -> None:
    lines = ["h1 sends m1", "h2 receives m1", "h2 acknowledges m1", "h1 sends m2", "h2 is wiped"]
    checker = checked(*lines, "h2 receives m1", "h2 acknowledges m1")  # the new incarnation may receive messages again
    assert checker.missing(["h1", "h2"]) == ("h1", "m1")
    with pytest.raises(Violation, match="h2 never received it"):
        checker.finish(["h2", "h1"])  # m2 was pending for the old incarnation
    # a reported gap excuses both
    checked(*lines, "h2 misses", "h1 learns m1 stored", "h1 learns m2 stored").finish(["h2"])


def test_messages_carried_into_a_new_incarnation_keep_their_order_but_not_their_past() -> None:
    before = ["h2 sends m0", "h1 receives m0", "h1 sends m1", "h1 sends m2", "h1 learns m1 unknown", "h1 forgets m2"]
    checker = checked(*before, "h3 receives m2", gaps=True)  # neither m0 nor m1 precedes the resent m2
    assert checker.by_label["m2"].past == {}


def test_a_message_to_a_host_that_left_need_not_be_delivered() -> None:
    checked("h1 mails m1 to h2", "h1 learns m1 stored", "h2 leaves", "h1 is wiped").finish(["h1"])


def test_a_refusal_for_an_expired_addressee_may_reach_its_sender_late_but_must_reach_it():
    def overtaken(*, life, is_refused):
        checker = checked(gaps=True)
        checker.lives = lambda host: [life]
        checker.resends = SimpleNamespace(is_refused=lambda label: is_refused, is_disputed=lambda label: False)
        for time, line in enumerate(["h1 mails m1 to h2", "h1 learns m1 stored", "h1 sends m2", *everybody("m2")], 10):
            observe(checker, time, line)
        return checker

    for life, is_refused in [(0, True), (1, False)]:
        with pytest.raises(Violation, match="order"):
            overtaken(life=life, is_refused=is_refused)
    checker = overtaken(life=1, is_refused=True)
    with pytest.raises(Violation, match="lost"):
        checker.finish(HOSTS)
    observe(checker, 30, "h1 learns m1 refused by r1")
    checker.finish(HOSTS)
