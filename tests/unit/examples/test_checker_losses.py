"""With the run's losses known, a notification excuses only what the manual allows. Line n has the time n * 1000."""

from __future__ import annotations

import pytest

from examples.demo.losses import Loss
from tests.unit.examples.scripted_histories import run

ONE_COPY = [Loss(since=500, until=2_500, discards=True)]
TWO_COPIES = [Loss(since=500, until=2_500, discards=False)]
STORED = "A start\nA sent m B\nA receipt m stored\n"
LATER = "A sent n B\nA receipt n stored\nB delivered n\nB acked n\n"
GONE = f"{STORED}A receipt m lost\nB gap\n{LATER}"


def test_a_message_may_be_gone_if_both_ends_are_told() -> None:
    verdict = run(GONE, losses=ONE_COPY)
    assert verdict.good and verdict.gone == 1


@pytest.mark.parametrize(
    ("script", "losses", "objection"),
    [
        (GONE, [], "no loss explains that"),
        (GONE, TWO_COPIES, "no loss explains that"),
        (GONE, [Loss(since=2_500, until=3_500, discards=True)], "no loss explains that"),
        (GONE, [Loss(since=0, until=500, discards=True)], "no loss explains that"),
        (f"{STORED}A receipt m lost\n{LATER}", ONE_COPY, "no Discontinuity came first"),
        (f"{STORED}A receipt m lost\n{LATER}B gap\n", ONE_COPY, "no Discontinuity came first"),
        (f"{STORED}B gap\n{LATER}", ONE_COPY, "its receipt stayed `stored`"),
    ],
)
def test_any_other_missing_message_is_lost(script: str, losses: list[Loss], objection: str) -> None:
    verdict = run(script, losses=losses)
    assert verdict.lost == 1 and verdict.witnesses[0].endswith(objection)


def test_an_answer_may_overtake_a_resent_question_only_after_a_discontinuity() -> None:
    asked = "A start\nA sent q\nB delivered q\nB acked q\nB sent a C\nB receipt a stored\nA receipt q stored\n"
    asked += "A delivered q\nA acked q\n"
    overtaken = "C delivered a\nC delivered q\nC acked q\n"
    assert run(f"{asked}C gap\n{overtaken}", losses=ONE_COPY).good
    assert run(f"{asked}{overtaken}C gap\n", losses=ONE_COPY).out_of_order == 1
    assert run(f"{asked}C gap\n{overtaken}", losses=TWO_COPIES).out_of_order == 1


def test_no_loss_excuses_a_duplicate() -> None:
    assert run(f"{STORED}B delivered m\nB acked m\nB gap\nB delivered m\n", losses=ONE_COPY).duplicated == 1


def test_each_discontinuity_needs_a_loss_or_a_restart() -> None:
    assert run("A start\nA gap\nA start\nA gap\n", losses=ONE_COPY).good
    assert run("A start\nA gap\nA gap\n", losses=ONE_COPY).unexplained == 1
    assert not run("A start\nA gap\n", losses=TWO_COPIES).good


@pytest.mark.parametrize(
    ("ending", "losses", "is_good"),
    [
        ("", ONE_COPY, False),
        ("A receipt m refused\n", ONE_COPY, False),
        ("A receipt m lost\n", TWO_COPIES, False),
        ("A receipt m unknown\n", [], False),
        ("A receipt m unknown\n", TWO_COPIES, True),
        ("A lost\nA receipt m unknown\n", [], True),
    ],
)
def test_final_receipts(ending: str, losses: list[Loss], is_good: bool) -> None:
    assert run(f"A start\nA sent m B\n{ending}", losses=losses).unexplained == (not is_good)
