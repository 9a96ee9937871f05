"""The demo's checker on small histories: a correct one, and one for each violation that it must find."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from examples.demo.checker import check
from examples.demo.history import Event, History, load
from tests.unit.calls import counting_calls
from tests.unit.examples.scripted_histories import run

CHAIN = """
A start
B start
C start
A call x
A sent x
B delivered x
B acked x
B call m
B sent m
A delivered x
A delivered m
A acked m
B delivered m
B acked m
"""


def test_good_history_with_a_resumed_host_is_clean() -> None:
    verdict = run(
        CHAIN
        + """
C delivered x
C start
C delivered x
C acked x
C delivered m
C acking m
C start
C delivered m
C acking m
C acked m
C end
"""
    )
    assert verdict.good and not verdict.witnesses
    assert (verdict.messages, verdict.deliveries) == (2, 6)
    assert verdict.line() == "lost 0, duplicated 0, out of order 0"
    assert verdict.latencies_us["B"] == [2000, 5000]


def test_lost_broadcast_is_found_and_does_not_count_as_disorder() -> None:
    verdict = run(CHAIN + "C delivered m\nC acked m\n")
    assert (verdict.lost, verdict.duplicated, verdict.out_of_order) == (1, 0, 0)
    assert verdict.witnesses == ["C never received x of A (to all), nor anything that host sent later"]


def test_delivered_but_never_acknowledged_is_lost() -> None:
    verdict = run("A start\nB start\nA sent m B\nB delivered m\n")
    assert verdict.lost == 1


def test_duplicates_within_a_boot_and_across_boots() -> None:
    once = run("A start\nA sent m B\nB delivered m\nB delivered m\nB acked m\n")
    assert (once.lost, once.duplicated) == (0, 1)
    again = run("A start\nA sent m B\nB start\nB delivered m\nB acked m\nB start\nB delivered m\nB acked m\n")
    assert (again.lost, again.duplicated) == (0, 1)
    assert again.witnesses == ["B received m twice: the second time 0.003 s after the first"]


def test_acknowledgement_is_cumulative() -> None:
    sent = "A sent m\nA sent n\nA sent o\n"
    verdict = run(sent + "A delivered m\nA delivered n\nA delivered o\nA acked n\nA start\nA delivered n\nA acked n\n")
    assert (verdict.lost, verdict.duplicated) == (1, 1)


def test_kill_inside_the_acknowledgement_leaves_both_ways_open() -> None:
    boot = "A sent m\nA sent n\nA delivered m\nA delivered n\n"
    held = run(boot + "A acking n\nA start\n")
    assert held.good and held.deliveries == 2
    repeated = run(boot + "A acking n\nA start\nA delivered m\nA delivered n\nA acked n\nA end\n")
    assert repeated.good and repeated.deliveries == 2
    half = run(boot + "A acking n\nA start\nA delivered n\nA acked n\nA end\n")
    assert half.good and half.deliveries == 2
    lost = run(boot + "A acking m\nA start\nA end\n")
    assert (lost.lost, lost.deliveries) == (1, 1)


def test_a_violation_through_a_third_host_is_described_as_a_chain() -> None:
    verdict = run(CHAIN + "C delivered m\nC delivered x\nC acked x\n")
    assert (verdict.lost, verdict.duplicated, verdict.out_of_order) == (0, 0, 1)
    assert verdict.witnesses == [
        "C received m before x, which happened before it: A sent x, then B received x, then B sent m"
    ]


def test_order_broken_within_one_sender() -> None:
    verdict = run("A sent m B\nA sent n B\nB delivered n\nB delivered m\nB acked m\n")
    assert verdict.out_of_order == 1
    assert verdict.witnesses == ["B received n before m, which happened before it: A sent m, then A sent n"]


def test_direct_messages_and_broadcasts_share_one_order() -> None:
    """A sends u to C and then broadcasts b. B answers b by sending v to C, and v arrives first."""
    verdict = run(
        """
A sent u C
A sent b
B delivered b
B sent v C
C delivered v
C delivered u
C delivered b
C acked b
B acked b
A delivered b
A acked b
"""
    )
    assert verdict.out_of_order == 1
    assert "A sent u, then A sent b, then B received b, then B sent v" in verdict.witnesses[0]


def test_an_unacknowledged_delivery_still_creates_a_dependency() -> None:
    """B saw x, was killed before acknowledging it, and had sent m: x comes before m for everybody."""
    verdict = run(
        """
A sent x
B delivered x
B call m
B start
B delivered x
B delivered m
B acked m
C delivered m
C delivered x
C acked x
A delivered x
A delivered m
A acked m
"""
    )
    assert (verdict.lost, verdict.duplicated, verdict.out_of_order) == (0, 0, 1)


def test_disorder_among_unacknowledged_deliveries_is_found() -> None:
    verdict = run(
        "A sent m B\nA sent n B\nB delivered n\nB delivered m\nB start\nB delivered m\nB delivered n\nB acked n\n"
    )
    assert (verdict.lost, verdict.duplicated, verdict.out_of_order) == (0, 0, 1)


def test_a_message_in_doubt_is_required_everywhere_or_nowhere() -> None:
    assert run("A call m\nA start\nB start\n").good
    assert run("A call m\nA sent m\nA receipt m unknown\nB start\n").good
    seen = run("A call m\nA start\nA end\nB delivered m\nB acked m\n")
    assert seen.lost == 1


def test_a_message_with_a_lost_receipt_is_not_required() -> None:
    """Hosts of the lost station may have received it."""
    script = "A start\nB start\nC start\nA call x\nA sent x\nA receipt x stored\nA delivered x\nA acked x\n"
    verdict = run(script)
    assert (verdict.lost, verdict.gone) == (2, 0)
    verdict = run(script + "A receipt x lost\n")
    assert (verdict.lost, verdict.gone, verdict.unexpected, verdict.good) == (0, 2, 0, True)
    assert "lost with a station 2" in verdict.line()


def test_unexpected_deliveries_are_found() -> None:
    wrong = run("A sent m B\nB delivered m\nB acked m\nC delivered m\nC acked m\n")
    assert wrong.unexpected == 1 and not wrong.good
    assert wrong.line() == "lost 0, duplicated 0, out of order 0, unexpected 1"
    assert run("A start\nB delivered m\nB acked m\n").unexpected == 1
    assert run("A call m B\nA failed m\nB delivered m\nB acked m\n").unexpected == 1
    assert run("A call m X\nA sent m X\nA receipt m refused\n").good


def test_a_loss_after_a_discontinuity_is_no_violation() -> None:
    verdict = run("A sent m B\nA sent n B\nB gap\nB delivered n\nB acked n\n")
    assert verdict.good and (verdict.lost, verdict.missed, verdict.gaps) == (0, 1, 1)


def test_a_repeat_after_state_lost_is_no_violation() -> None:
    verdict = run("A sent m B\nB delivered m\nB acked m\nB start\nB lost\nB delivered m\nB acked m\n")
    assert verdict.good and verdict.repeated == 1


def test_state_lost_excuses_no_repeat_of_a_later_message() -> None:
    assert run("B lost\nA sent m B\nB delivered m\nB acked m\nB delivered m\n").duplicated == 1


def test_only_members_must_receive_broadcasts() -> None:
    assert run("A sent m\nA delivered m\nA acked m\nB start\n", members=["A"]).good
    assert run("A sent m\nA delivered m\nA acked m\n", members=["A", "B"]).lost == 1


def test_a_causal_cycle_is_an_order_violation() -> None:
    verdict = run("A delivered m\nA sent n\nB delivered n\nB sent m\nA acked m\n")
    assert verdict.out_of_order >= 1 and not verdict.good


def test_load_orders_boots_and_tolerates_a_truncated_last_line(tmp_path: Path) -> None:
    first = [
        {"event": "start", "host": "A", "t": 5},
        {"event": "call", "host": "A", "uid": "m", "to": None, "t": 6},
        {"event": "move", "host": "A", "t": 6},
        {"event": "delivered", "host": "A", "uid": "m", "t": 7},
    ]
    second = [{"event": "start", "host": "A", "t": 9}, {"event": "delivered", "host": "A", "uid": "m", "t": 10}]
    text = "\n".join(json.dumps(line) for line in first)
    (tmp_path / "z.jsonl").write_text(text + '\n{"event":"giv')
    (tmp_path / "a.jsonl").write_text("\n".join(json.dumps(line) for line in second) + "\n")
    history = load(tmp_path.iterdir())
    assert [event.kind for event in history.events["A"]] == ["start", "call", "delivered", "start", "delivered"]
    assert history.others == [first[2]]
    (tmp_path / "bad.jsonl").write_text('{"event"\n{"event":"start","host":"A","t":1}\n')
    with pytest.raises(ValueError, match=r"bad\.jsonl, line 1"):
        load(tmp_path.iterdir())


def test_command_line_exit_codes(tmp_path: Path) -> None:
    log = tmp_path / "one.jsonl"
    command = [sys.executable, str(Path(__file__).resolve().parents[3] / "examples" / "demo" / "checker.py")]
    assert subprocess.run(command, capture_output=True).returncode == 2
    lines = [{"event": "sent", "host": "A", "uid": "m", "to": "A", "t": 1}]
    log.write_text("".join(json.dumps(line) + "\n" for line in lines))
    bad = subprocess.run([*command, str(log)], capture_output=True, text=True)
    assert bad.returncode == 1 and "lost 1" in bad.stdout
    lines += [{"event": kind, "host": "A", "uid": "m", "t": 2} for kind in ("delivered", "acked")]
    log.write_text("".join(json.dumps(line) + "\n" for line in lines))
    good = subprocess.run([*command, str(log)], capture_output=True, text=True)
    assert good.returncode == 0 and "messages 1, deliveries 1: lost 0, duplicated 0, out of order 0" in good.stdout


@pytest.mark.long
def test_a_large_history_is_checked_in_linear_time() -> None:
    history = History()
    hosts = [f"h{i:02}" for i in range(12)]
    uids = [f"{hosts[i % 12]}:{i}" for i in range(6000)]
    for host in hosts:
        events = history.events.setdefault(host, [Event("start")])
        for uid in uids:
            if uid.startswith(host):
                events.append(Event("sent", uid))
            events.append(Event("delivered", uid))
        events.append(Event("acked", uids[-1]))
    with counting_calls() as calls:
        verdict = check(history)
    assert verdict.good and verdict.deliveries == 72_000
    assert calls.count < 200 * verdict.deliveries
