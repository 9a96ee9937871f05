"""The comparison of mailboxes runs with each system, its figures are right, and its checks can fail."""

from __future__ import annotations

import json
import random
import statistics
from contextlib import ExitStack
from itertools import islice, pairwise

import pytest

from benchmarks.deployment.mailboxes import growth, nats_setup, run, tables
from benchmarks.deployment.mailboxes.__main__ import main, parse_arguments
from benchmarks.deployment.mailboxes.figures import Idle, cpu_spent_s, mailbox_costs, message_costs, nested_medians
from benchmarks.deployment.mailboxes.ledger import Ledger
from benchmarks.deployment.mailboxes.nats_system import JetStream
from benchmarks.deployment.mailboxes.phases import Phases, poisson_times
from benchmarks.deployment.mailboxes.workload import QUICK, Population
from benchmarks.rig.child import ChildFailed
from benchmarks.rig.tables import markdown_table
from benchmarks.servers import nats_server
from tests.support.tools import find_tool, lacking

NAMES = [f"user-{number:06d}" for number in range(40)]
STEP = {"mailboxes": 10, "ready": 10, "missing": 0, "p99_ms": 999}


def synced_nats_server():
    remedy = "as root on Debian, add --install-system-packages to `dev.py test --long`"
    return nats_server.find_synced() or lacking("nats-server 2.10 or newer", remedy)


@pytest.mark.long
@pytest.mark.parametrize("systems", [["roamcast"], ["roamcast", "durable", "memory"]], ids=["alone", "compared"])
def test_a_small_run_delivers_everything_and_prints_tables(systems, tmp_path, monkeypatch, capsys):
    find_tool("postgres")
    program = synced_nats_server() if len(systems) > 1 else None
    monkeypatch.setattr(nats_server, "find_synced", lambda: program)
    assert main(["--quick", "--repeats", "1", "--json", str(tmp_path / "all.json")]) == 0
    results, output = json.loads((tmp_path / "all.json").read_text()), capsys.readouterr().out
    assert list(results["systems"]) == systems
    for system in results["systems"].values():
        [outcome] = system["rounds"]
        assert outcome["checked"] > 2 * QUICK.messages + QUICK.visitors
        assert all(
            each["p50_ms"] > 0 for each in (outcome["figures"]["wake"], *outcome["figures"]["attached"].values())
        )
    assert [step["ready"] for step in results["growth"][:1]] == ([QUICK.durable[0]] if program else [])
    assert output.count("arrived once and in order") == len(systems)
    assert all(f"| {row} |" in output for row in tables.ROAMCAST_SENDERS.values())
    assert ("JetStream was left out" in output) == (program is None)


@pytest.mark.long
@pytest.mark.parametrize("kind", ["durable", "memory"])
def test_a_sender_that_doubles_and_misdirects_messages_is_found_out(kind, tmp_path, monkeypatch):
    monkeypatch.setattr(nats_setup, "message_headers", lambda *_: {})
    with ExitStack() as stack:
        system = JetStream(stack, tmp_path / "nats", synced_nats_server(), kind)
        if kind == "durable":
            assert system.create_durable_consumers(["a", "b"], 60) == 2
        sender = system.senders["direct"]

        class Faulty:
            confirmations_ms = sender.confirmations_ms

            def send(self, to, body, due):
                for _ in range(2):
                    sender.send("a", body, due)

        phases = Phases(system, Population([], ["a", "b"], []), QUICK)
        phases.to_sleeping(Faulty())
        faults = phases.check()["faults"]
    half = QUICK.messages // 2
    assert [faults[name] for name in ("lost", "left_behind", "doubled", "foreign")] == [half, half, half, 2 * half]


@pytest.mark.long
def test_a_limit_on_consumers_is_not_taken_for_a_slow_cluster(tmp_path, monkeypatch):
    limited = nats_setup.stream() | {"max_consumers": 1}
    monkeypatch.setattr(nats_setup, "stream", lambda: limited)
    with ExitStack() as stack:
        system = JetStream(stack, tmp_path / "nats", synced_nats_server(), "durable")
        assert system.create_durable_consumers(["a"], 60) == 1
        with pytest.raises(ChildFailed, match="maximum consumers"):
            system.create_durable_consumers(["b"], 60)


def test_the_ledger_counts_every_kind_of_fault_per_mailbox():
    ledger = Ledger(["a", "b"])
    first, second = (ledger.issue(names).decode() for names in (["a", "b", "never wakes"], ["a"]))
    assert ledger.expected == 3
    ledger.note([("a", second, 1), ("a", first, 2), ("a", first, 3), ("b", second, 4)])
    assert ledger.faults() == {"lost": 1, "doubled": 1, "disordered": 1, "foreign": 1}
    assert (ledger.waiting("a"), ledger.waiting("b")) == ([], [first.encode()])
    assert ledger.delays_ms([("a", first.encode(), 1.5), ("b", first.encode(), 0)]) == [500]


def test_a_fault_in_any_round_of_any_system_fails_the_run():
    good, bad = {"faults": {"lost": 0}}, {"faults": {"lost": 1}}
    assert run.judge({"systems": {"roamcast": {"rounds": [good]}, "durable": {"rounds": []}}}).passed
    assert not run.judge({"systems": {"roamcast": {"rounds": [good]}, "memory": {"rounds": [good, bad, good]}}}).passed


def test_a_mailbox_and_a_phone_cost_what_they_add():
    costs = mailbox_costs(Idle(0.01, 1_024), Idle(0.03, 5_024), Idle(0.08, 6_144), mailboxes=1_000, phones=10)
    per_unit = {"mailbox_kib": 4, "mailbox_us_per_s": 20, "phone_kib": 112, "phone_us_per_s": 5_000}
    assert costs == pytest.approx({"empty_mib": 1, "empty_cores": 0.01, "mib": 6, "cores": 0.08, **per_unit})


def test_the_idle_load_after_the_traffic_is_not_charged_to_messages():
    costs = message_costs(cpu_s=7, window_s=12, busy_s=10, idle_cores=0.5, count=100)
    assert costs == pytest.approx({"added_cpu_ms": 10, "cpu_ms": 60})


def test_a_process_that_ends_takes_no_cpu_time_away():
    assert cpu_spent_s({1: 5, 2: 100}, {1: 7, 3: 1}) == 3


def test_each_figure_has_its_own_median():
    rounds = [{"a": a, "phase": {"b": b}} for a, b in ((1, 20), (2, 90), (9, 10))]
    assert nested_medians(rounds) == {"a": 2, "phase": {"b": 20}}


def test_the_pauses_between_messages_are_exponential():
    pauses = [b - a for a, b in pairwise(islice(poisson_times(random.Random(1), 50, 7), 10_000))]
    assert [statistics.fmean(pauses), statistics.stdev(pauses)] == pytest.approx([0.02, 0.02], rel=0.05)


@pytest.mark.parametrize("miss", [{"ready": 9}, {"missing": 1}, {"p99_ms": 1_000}])
def test_a_size_is_sustained_only_if_it_is_ready_and_delivers_in_time(miss):
    assert growth.is_sustained(STEP) and not growth.is_sustained(STEP | miss)


def test_a_smaller_population_keeps_its_phones():
    whole = Population.of(len(NAMES), NAMES[-20:], QUICK)
    assert sorted(whole.names) == NAMES and {*whole.attached, *whole.visitors} <= set(NAMES[-20:])
    assert whole.limited_to(25).names == whole.names[:25]
    assert whole.limited_to(1).names == [*whole.attached, *whole.visitors]
    with pytest.raises(ChildFailed, match="keys of 18 hosts, but the directory has 17"):
        Population.of(len(NAMES), NAMES[:17], QUICK)


def test_tables_are_markdown_with_rounded_figures():
    cells = [tables.shown(value, "ms") for value in (1234.5, 9.96, 1.26, 0.126, -0.001)]
    assert cells == ["1,234 ms", "10 ms", "1.3 ms", "0.13 ms", "0.00 ms"]
    assert markdown_table(["a", "b"], [["1", "2"]]) == "| a | b |\n|--|--:|\n| 1 | 2 |"


@pytest.mark.parametrize("arguments", ["--repeats 0", "--prepared {0}", "--nats-server {0}/none", "--json {0}"])
def test_bad_options_are_refused_before_the_run(arguments, tmp_path):
    with pytest.raises(SystemExit) as ended:
        parse_arguments([word.format(tmp_path) for word in arguments.split()])
    assert ended.value.code == 2
