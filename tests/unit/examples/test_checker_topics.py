"""The demo's checker on topics, retained messages and presence: correct histories, and one for each violation."""

from __future__ import annotations

import pytest

from examples.demo.checker import check
from examples.demo.history import History, event_of
from examples.demo.verdict import Verdict

FIELDS = {
    "sent": ("uid", "topic", "retain"),
    "delivered": ("uid", "topic", "stamp"),
    "retained": ("uid", "topic", "stamp"),
    "receipt": ("uid", "outcome"),
    "request": ("topic", "state"),
    "change": ("topic", "state"),
    "change_acked": ("topic", "epoch"),
    "attached": ("epoch",),
    "presence": ("of", "attempt", "online", "stamp"),
    "revoke": ("topic",),
}


def run(script: str) -> Verdict:
    """Check the history written as lines of ``HOST EVENT [FIELD ...]``, with the fields of `FIELDS`.

    Lines are in program order, one millisecond apart. The topic '*' stands for all topics. A stamp is TIME[/SLOT].
    """
    history = History()
    for t, line in enumerate(filter(None, map(str.strip, script.splitlines()))):
        host, kind, *rest = line.split()
        names = FIELDS.get(kind, ("uid",))
        entry = {"event": kind, "host": host, "t": t * 1000, **dict(zip(names, rest, strict=False))}
        if entry.get("topic") == "*":
            entry["topic"] = ""
        if "stamp" in entry:
            time, _, slot = entry["stamp"].partition("/")
            entry["stamp"] = [int(time), int(slot or 1)]
        if "epoch" in entry:
            entry["epoch"] = int(entry["epoch"])
        if kind == "presence":
            entry |= {"attempt": int(entry["attempt"]), "online": entry["online"] == "on"}
        if kind in ("revoke", "attached"):
            history.add_unordered(entry)
        else:
            history.events.setdefault(host, []).append(event_of(entry))
    return check(history)


SUBSCRIBED = """
A start
B start
B request road in
B change road subscribed
B change_acked road
"""
"""B is subscribed to road; A only sends."""

TALK = """
A sent x
B delivered x
B acked x
A delivered x
A acked x
A sent m road
B delivered m road 10
B acked m
"""
"""A's message m on road follows x, which B received after subscribing, so B must receive m."""

END = "B request road out\nB change road unsubscribed\nB change_acked road\n"
VALUE = "A sent w road retain\n" + SUBSCRIBED + "B retained w road 10\n"


def without(script: str, *lines: str) -> str:
    """Return the script without these lines."""
    assert all(line in script.splitlines() for line in lines)
    return "\n".join(line for line in script.splitlines() if line not in lines)


def test_a_good_history_on_topics_is_clean() -> None:
    verdict = run(SUBSCRIBED + TALK + END + "A sent n road\nB end\n")
    assert verdict.good and not verdict.witnesses
    assert (verdict.messages, verdict.deliveries, verdict.on_topics) == (3, 3, 1)


def test_a_subscriber_misses_what_certainly_follows_its_subscription() -> None:
    verdict = run(without(SUBSCRIBED + TALK, "B delivered m road 10", "B acked m"))
    assert verdict.lost == 1
    assert verdict.witnesses == ["B never received m of A (to topic road), nor anything that host sent later"]


def test_what_is_concurrent_with_the_subscription_may_come_or_not() -> None:
    assert run(SUBSCRIBED + "A sent m road\n").good
    assert run(SUBSCRIBED + "A sent m road\nB delivered m road 10\nB acked m\n").good


def test_messages_that_follow_the_call_of_subscribe_are_required() -> None:
    """B sends y after subscribe(), and A answers it on the topic."""
    script = """
B start
A start
B request road in
B sent y
A delivered y
A acked y
A sent m road
B change road subscribed
B change_acked road
B delivered y
B acked y
"""
    assert run(script).lost == 1
    assert run(script + "B delivered m road 10\nB acked m\n").good


def test_predecessors_of_deliveries_before_the_end_are_required() -> None:
    """z follows m. If B receives z before its subscription ends, it must receive m; otherwise m is optional."""
    script = without(SUBSCRIBED + TALK, "B delivered m road 10", "B acked m") + "\nA sent z\nA delivered z\nA acked z\n"
    seen, end = "B delivered z\nB acked z\n", END
    assert run(script + seen + end).lost == 1
    assert run(script + end + seen).good


def test_a_change_acknowledged_in_another_session_proves_nothing() -> None:
    """The next station may order x, and so m, before the subscription."""
    script = without("B attached 1" + SUBSCRIBED + TALK, "B delivered m road 10", "B acked m")
    assert run(script.replace("change_acked road", "change_acked road 1")).lost == 1
    assert run(script.replace("change_acked road", "change_acked road 0")).good
    assert run(script.replace("B change_acked road", "B attached 2\nB change_acked road 2")).good


def test_own_messages_come_back_to_subscribers() -> None:
    script = SUBSCRIBED + "B sent m road\n"
    assert run(script).lost == 1
    assert run(script + "B delivered m road 10\nB acked m\n").good


@pytest.mark.parametrize("change", ["unsubscribed", "refused", "ended"])
def test_a_delivery_outside_a_subscription_is_unexpected(change: str) -> None:
    early = "A start\nB start\nA sent m road\nB delivered m road 10\nB acked m\n"
    assert run(early).witnesses == ["B received m on road while it was not subscribed"]
    late = (
        SUBSCRIBED + f"A sent m road\nB change road {change}\nB change_acked road\nB delivered m road 10\nB acked m\n"
    )
    verdict = run(late)
    assert (verdict.unexpected, verdict.lost, verdict.good) == (1, 0, False)
    assert run(late.replace("change road", "change *").replace("change_acked road", "change_acked *")).unexpected == 1


def test_a_delivery_on_the_wrong_topic_is_unexpected() -> None:
    assert run(SUBSCRIBED + "A sent m map\nB delivered m road 10\nB acked m\n").unexpected == 1
    assert (
        run(SUBSCRIBED + "A sent m road\nA receipt m stored\nA receipt m refused\nB delivered m road 10\n").unexpected
        == 1
    )
    assert run(SUBSCRIBED + TALK.replace("B delivered m road 10\nB acked m\n", "A receipt m refused\n")).good


def test_a_duplicate_on_a_topic() -> None:
    assert run(SUBSCRIBED + TALK + "B delivered m road 10\nB acked m\n").duplicated == 1


def test_causal_order_holds_between_a_topic_and_everything_else() -> None:
    verdict = run(
        SUBSCRIBED
        + "A sent x\nA sent m road\nB delivered m road 10\nB delivered x\nB acked x\nA delivered x\nA acked x\n"
    )
    assert verdict.out_of_order == 1
    assert verdict.witnesses == ["B received m before x, which happened before it: A sent x, then A sent m"]


# ---- permissions ----


def test_nothing_more_is_required_after_a_revocation() -> None:
    script = without(SUBSCRIBED + TALK, "B delivered m road 10", "B acked m")
    ended = "B change road ended\nB change_acked road\n"
    assert run(script + "\nA sent z\nB delivered z\nB acked z\nA delivered z\nA acked z\n" + ended).lost == 1
    assert run(script + "\nB revoke road\nA sent z\nB delivered z\nB acked z\nA delivered z\nA acked z\n" + ended).good


def test_an_unreported_revocation_is_found() -> None:
    verdict = run(SUBSCRIBED + "B revoke road\nB end\n")
    assert (verdict.unreported, verdict.good) == (1, False)
    assert verdict.witnesses == ["B never learned of its revocation on road"]
    assert verdict.line() == "lost 0, duplicated 0, out of order 0, unreported revocations 1"
    assert run(SUBSCRIBED + "B revoke road\nB change road ended\nB change_acked road\nB end\n").good
    assert run("A start\nB start\nB revoke road\nB end\n").good


def test_a_new_subscription_after_a_revocation_counts_again() -> None:
    script = SUBSCRIBED + "B revoke road\nB change road ended\nB change_acked road\n"
    script += SUBSCRIBED.removeprefix("\nA start\nB start\n") + TALK
    assert run(script).good
    assert run(without(script, "B delivered m road 10", "B acked m")).lost == 1


# ---- kills ----


def test_a_kill_leaves_open_whether_an_unacknowledged_change_counts() -> None:
    begun = without(SUBSCRIBED, "B change_acked road") + "\nA sent m road\n"
    assert run(begun + "B start\nB delivered m road 10\nB acked m\n").good
    assert run(begun + "B start\nB change road subscribed\nB change_acked road\n").good
    over = (
        SUBSCRIBED
        + without(END, "B change_acked road")
        + "\nA sent m road\nB start\nB delivered m road 10\nB acked m\n"
    )
    assert run(over).good
    assert run(over.replace("B start\nB delivered", "B change_acked road\nB start\nB delivered")).unexpected == 1


def test_an_unacknowledged_message_need_not_be_repeated_after_the_end() -> None:
    """The next station may order the end of the subscription before it."""
    script = SUBSCRIBED + "A sent m road\nA sent x\nB delivered m road 10\nB start\n" + END
    assert run(script + "B delivered x\nB acked x\nA delivered x\nA acked x\n").good


def test_a_lost_state_ends_all_subscriptions() -> None:
    assert run(
        without(SUBSCRIBED + TALK, "B delivered m road 10", "B acked m", "B delivered x", "B acked x") + "\nB lost\n"
    ).good


# ---- retained messages ----


def test_a_retained_message_is_neither_a_delivery_nor_a_duplicate() -> None:
    verdict = run(SUBSCRIBED + TALK.replace("m road\n", "m road retain\n") + END + VALUE.split("\n", 4)[4] + "\n")
    assert (verdict.duplicated, verdict.deliveries) == (0, 3)


def test_a_value_must_have_been_retained_on_this_topic() -> None:
    assert run(VALUE).good
    assert run(VALUE.replace("w road retain", "w road")).unexpected == 1
    assert run(VALUE.replace("sent w road", "sent w map")).unexpected == 1
    assert run(VALUE.replace("retained w", "retained q")).unexpected == 1
    assert run("A sent w road retain\nA receipt w refused\n" + VALUE.split("\n", 1)[1]).unexpected == 1
    assert run("A sent w road retain\nB start\nB retained w road 10\n").unexpected == 1


def test_what_happened_before_a_value_comes_before_it() -> None:
    script = "A sent x\n" + VALUE + "B delivered x\nB acked x\nA delivered x\nA acked x\n"
    verdict = run(script)
    assert verdict.out_of_order == 1
    assert verdict.witnesses[0] == "B received w before x, which happened before it: A sent x, then A sent w"


def test_a_retained_message_creates_a_dependency() -> None:
    """B answers the retained message, and C receives the answer before a predecessor of that message."""
    script = "C start\nA sent x\n" + VALUE.replace(
        "B retained", "B delivered x\nB acked x\nA delivered x\nA acked x\nB retained"
    )
    script = script.replace("B delivered x\nB acked x\n", "") + "B sent v\nC delivered v\nC delivered x\nC acked x\n"
    assert "A sent x, then A sent w, then B received w, then B sent v" in run(script).witnesses[0]


def test_no_predecessor_follows_a_retained_message_in_the_same_session() -> None:
    script = VALUE.replace("A sent w", "A sent m road\nA sent w")
    assert run(script + "B delivered m road 9\nB acked m\n").out_of_order == 1
    assert run(script + "B delivered w road 10\nB acked w\n").out_of_order == 1
    assert run(script + "B attached\nB delivered m road 9\nB delivered w road 10\nB acked w\n").good


def test_all_subscribers_end_with_the_newest_value() -> None:
    newer = (
        "A sent v road retain\nC request road in\nC change road subscribed\nC change_acked road\nC retained v road 20\n"
    )
    verdict = run(VALUE + newer)
    assert (verdict.diverged, verdict.good) == (1, False)
    assert verdict.witnesses == ["B ends with w as the retained message of road, others with v"]
    assert run(VALUE + newer + "B delivered v road 20\nB acked v\n").good
    assert run(VALUE + END + newer).good


def test_stamps_are_the_same_everywhere_and_follow_the_order() -> None:
    both = VALUE + "C request road in\nC change road subscribed\nC change_acked road\n"
    assert run(both + "C retained w road 11\n").diverged >= 1
    script = SUBSCRIBED + "A sent m road\nA sent n road\nB delivered m road 10\nB delivered n road {}\nB acked n\n"
    assert run(script.format(11)).good
    assert run(script.format(9)).witnesses == [
        "m has a larger stamp than a message on its topic that happened after it"
    ]


def test_only_a_resent_message_may_have_stamps_of_two_stations() -> None:
    script = SUBSCRIBED + "C request road in\nC change road subscribed\nC change_acked road\nA attached 1\n"
    script += "A sent m road\n{}\nB delivered m road 10/1\nB acked m\nC delivered m road {}\nC acked m\n"
    assert run(script.format("A attached 2", "10/2")).good
    assert run(script.format("A attached 2", "11/2")).diverged == 1
    assert run(script.format("", "10/2")).diverged == 1


# ---- presence ----


def test_no_message_arrives_from_a_host_that_is_reported_offline() -> None:
    script = (
        "A start\nB start\nB change $presence/A subscribed\nB change_acked $presence/A\nB presence A 1 {}\nA sent x\n"
    )
    script += "B delivered x\nB acked x\nA delivered x\nA acked x\n"
    assert run(script.format("on")).good
    assert run(script.format("off")).witnesses == ["B received x of A, which was reported offline"]
    assert run(script.format("off").replace("A sent x", "A sent x\nB presence A 2 on")).good
    ended = "B change $presence/A ended\nB change_acked $presence/A"
    assert run(script.format("off").replace("A sent x", f"A sent x\n{ended}")).good


def test_presence_never_goes_back_in_time() -> None:
    script = "B start\nB presence A 2 on\nB presence A 2 off\n"
    assert run(script).good
    assert run(script + "B presence A 2 on\n").out_of_order == 1
    assert run(script + "B presence A 1 off\n").witnesses == ["B received an outdated Presence of A: attempt 1"]
    assert run(script + "B presence A 3 on\nB start\nB presence A 2 off\n").good
    assert run(script + "B presence A 4 on\nB start\nB presence A 3 off\n").out_of_order == 1


def test_only_the_offline_of_another_station_may_overtake_a_message() -> None:
    script = "A start\nB start\nB presence A 1 on 5/1\nA sent x\nB presence A 1 off 9/{}\n"
    script += "B delivered x\nB acked x\nA delivered x\nA acked x\n"
    assert run(script.format(2)).good
    assert run(script.format(1)).witnesses == ["B received x of A, which was reported offline"]
