"""The chat example, driven through its standard input and output."""

from __future__ import annotations

import signal
from collections.abc import Callable

import pytest

from tests.support.programs import Example


@pytest.mark.long
def test_rooms_subjects_permissions_presence_and_roaming(start_example: Callable[..., Example]) -> None:
    ada = start_example("chat")
    home = ada.wait_for(r"--join (\S+)")[1]
    ada.wait_for(r"you are in lobby")
    ada.wait_for(r"\[lobby\] bob: hello, ada")
    ada.type("eve, where are you?", r"\[lobby\] ada: eve, where", r"\[lobby\] eve: I received that at s\d, ada")
    ada.type("/join garden", "you are in garden", r"\[garden\] \* the subject is: tomatoes, mostly \(bob\)")
    ada.type("\x1b[2J", r"\[garden\] ada: \N{REPLACEMENT CHARACTER}\[2J")
    ada.type("/topic beans", r"\[garden\] \* ada set the subject: beans")
    ada.type("/join vault", r"you may not enter vault: no right to receive \(topics/vault/receive\)")
    ada.type("/grant vault", r"\$ mss-station topics grant s1 vault receive ada", "may receive on vault: ada")
    ada.type("/join vault", "you are in vault", "the subject is: where the gold is")
    ada.type("/move s3", "you are attached at s3")
    ada.type("/revoke vault", "may send on vault: bob, eve", "you have left vault: the permission was revoked")

    cleo = start_example("chat", "--as", "cleo", "--join", home)
    ada.wait_for(r"\[lobby\] \* cleo joined")
    ada.type("welcome, cleo")
    cleo.type("/join garden", "you are in garden", r"the subject is: beans \(ada\)")
    ada.wait_for(r"\[lobby\] ada: welcome")  # her earlier subscription to cleo's presence is now in force
    cleo.type("/quit")
    assert cleo.finish() == 0
    ada.wait_for(r"\* cleo is away")
    ada.type("/join lobby", "your current room is lobby")
    ada.type("for cleo, when she is back", r"\[lobby\] ada: for cleo")
    ada.type("/who", r"in lobby: you, bob, cleo \(away\), eve")
    cleo = start_example("chat", "--as", "cleo", "--join", home)
    cleo.wait_for(r"\[lobby\] ada: for cleo, when she is back")
    ada.wait_for(r"\* cleo is back")
    ada.process.stdin.close()
    assert ada.finish() == 0
    cleo.wait_for("the group has ended")
    assert cleo.finish() == 0
    ada.assert_clean_exit()


@pytest.mark.full("set-up")
@pytest.mark.long
@pytest.mark.parametrize(
    ("moment", "number"),
    [("starting three stations", signal.SIGINT), ("you are in lobby", signal.SIGTERM)],
    ids=["set-up", "chatting"],
)
def test_a_signal_ends_the_chat_and_its_stations(
    start_example: Callable[..., Example], moment: str, number: int
) -> None:
    ada = start_example("chat")
    ada.wait_for(moment)
    assert ada.finish(number) == 128 + number
    ada.assert_clean_exit()
