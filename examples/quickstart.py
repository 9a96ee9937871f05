"""Two hosts exchange messages through two stations on this machine: ``python examples/quickstart.py``.

Alice broadcasts a message and then sends Bob a direct one. Bob receives both in that order at another station, moves to
Alice's station, and replies. `talk` is the part to copy; `LocalGroup` stands in for stations that an operator runs.
"""

from __future__ import annotations

from pathlib import Path

from roamcast.mh_agent import Agent, Message
from roamcast.mss_station.testing import LocalGroup

TIMEOUT_S = 60.0


def next_message(agent: Agent) -> Message:
    """Receive and print the next message. It comes again in the next run unless the caller acknowledges it."""
    event = agent.receive(timeout=TIMEOUT_S)
    if not isinstance(event, Message):  # None after a timeout, or another kind of event
        raise SystemExit(f"{agent.name} expected a message and received {event}")
    print(f"{agent.name} received from {event.sender}: {event.body.decode()}")
    return event


def talk(alice_credential: Path, bob_credential: Path) -> None:
    """Run both hosts. A credential is the file that ``mss-station hosts enrol`` writes."""
    with Agent(alice_credential) as alice, Agent(bob_credential) as bob:
        alice.broadcast(b"hello, everybody")
        alice.send("bob", b"only for you")
        next_message(bob).ack()
        question = next_message(bob)

        bob.move("s1")  # pending messages follow Bob, exactly once and in order
        # If Bob dies here, he gets the question again. The key keeps him from answering twice.
        bob.reply(question, b"hello, alice", idempotency_key=question.key_text)
        question.ack()
        next_message(alice).ack()  # a sender receives its own broadcast, at its place in the causal order
        next_message(alice).ack()


def main() -> None:
    """Start two stations in a temporary directory, enrol the hosts, and let them talk."""
    with LocalGroup(2, hosts=["alice", "bob"]) as group:
        talk(group.credential("alice"), group.credential("bob"))


if __name__ == "__main__":
    main()
