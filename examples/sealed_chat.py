"""End-to-end encryption, so that stations cannot read what they carry: ``python examples/sealed_chat.py``.

Roamcast treats a message body as opaque bytes. An application encrypts before it sends and decrypts after it receives.
Here all hosts share one group key (ChaCha20-Poly1305), and the sender's name is authenticated with the body, so a
station can neither read a message, alter it, nor attribute it to another host.

Limits: stations still see who sends how much to whom, and when, and could withhold or replay a message. Any host with
the group key can encrypt under any name. Distributing and replacing the key is left to the application.
"""

from __future__ import annotations

import os
import tempfile
from pathlib import Path

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

from roamcast.mh_agent import Agent, Message
from roamcast.mss_station.testing import LocalGroup

NONCE_BYTES = 12
TIMEOUT_S = 60.0
SECRET = b"the meeting is at nine, behind the old mill"


class GroupCipher:
    """Authenticated encryption of message bodies with a 32-byte key that all hosts share."""

    def __init__(self, key: bytes) -> None:
        self._cipher = ChaCha20Poly1305(key)

    def encrypt(self, sender: str, plaintext: bytes) -> bytes:
        """Return a message body: a random nonce, followed by the ciphertext, which is bound to `sender`."""
        nonce = os.urandom(NONCE_BYTES)
        return nonce + self._cipher.encrypt(nonce, plaintext, sender.encode())

    def decrypt(self, sender: str, body: bytes) -> bytes:
        """Return the plaintext of a message body.

        Raises:
            InvalidTag: the body was altered, or was encrypted with another key or for another sender.
        """
        if len(body) < NONCE_BYTES:
            raise InvalidTag
        return self._cipher.decrypt(body[:NONCE_BYTES], body[NONCE_BYTES:], sender.encode())


def print_next_message(agent: Agent, cipher: GroupCipher) -> None:
    """Receive, decrypt and print the next message."""
    event = agent.receive(timeout=TIMEOUT_S)
    if not isinstance(event, Message):  # None after a timeout, or another kind of event
        raise SystemExit(f"{agent.name} expected a message and received {event}")
    plaintext = cipher.decrypt(event.sender, event.body)
    print(f"{agent.name} received from {event.sender}: {plaintext.decode()}")
    event.ack()


def talk(alice_credential: Path, bob_credential: Path, cipher: GroupCipher) -> None:
    """Exchange an encrypted broadcast and an encrypted reply."""
    with Agent(alice_credential) as alice, Agent(bob_credential) as bob:
        alice.broadcast(cipher.encrypt(alice.name, SECRET))
        print_next_message(bob, cipher)
        bob.send("alice", cipher.encrypt(bob.name, b"I will be there"))
        print_next_message(alice, cipher)  # her own broadcast
        print_next_message(alice, cipher)


def main() -> None:
    """Let two hosts talk, then show that no file contains the plaintext and that a forged sender is rejected."""
    cipher = GroupCipher(ChaCha20Poly1305.generate_key())
    with tempfile.TemporaryDirectory(prefix="roamcast-sealed-") as home:
        with LocalGroup(2, hosts=["alice", "bob"], directory=home) as group:
            talk(group.credential("alice"), group.credential("bob"), cipher)
        for file in Path(home).rglob("*"):
            if file.is_file() and SECRET in file.read_bytes():
                raise SystemExit(f"the plaintext is in {file}")
        print("no file of the stations contains the plaintext")
    try:
        cipher.decrypt("mallory", cipher.encrypt("alice", SECRET))
    except InvalidTag:
        print("a message from alice is rejected if it is attributed to another sender")


if __name__ == "__main__":
    main()
