"""Sign users in and out of a Python app, safely wherever the app is killed. Copy this module into your app.

It takes all steps of docs/applications/sign-in.md, and docs/applications/mobile.md shows how to call it. Each user gets
a folder, in which the app should also keep its database. The calls block, so keep them off the thread of the user
interface.

A user's key file records the stage. Under its plain name, the user is signed in. With the suffix `.sending`, the user
is signed out, and the key only sends the outbox. Without a key, the host has ended, and its logout is requested.
"""

from __future__ import annotations

import json
import logging
import os
import shutil
import threading
import uuid
from collections.abc import Sequence
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Any, Protocol

from roamcast.mh_agent import Agent, Error, erase_received, generate_keys

USERS, LOGOUTS = Path("users"), Path("logouts")
KEYSTORE = Path("keys")  # stands in for the phone's keystore
HOST_FILES = {"host.toml", "host.state", "host.state.lock", "logout.json"}
LOCK = threading.RLock()  # decides between a sign-in and the end of that user's host
SENDERS: dict[Path, tuple[Agent, threading.Thread]] = {}


class Backend(Protocol):
    """The requests to the login service. Any thread may make them. Raise OSError if there is no answer."""

    def enrol(self, user: str, public_key: str) -> tuple[str, str]:
        """Return the credential, and a random token with which the phone later ends this host.

        An interrupted sign-in is repeated with the same key, and must get the same host.
        """

    def revocation(self, token: str) -> str | None:
        """Return why the host has been revoked, or None if it has not."""

    def log_out(self, token: str, lost: int, reason: str | None) -> None:
        """Revoke the host. Tell the user if `lost` messages were refused, or stopped by an earlier revocation."""


def folder_of(user: str) -> Path:
    """Return the folder for the user's credential, the agent's state and the app's own data."""
    return USERS / sha256(user.encode()).hexdigest()


def key_of(folder: Path) -> Path:
    """Return the file of a user's keys. Without it, that user is signed out."""
    return KEYSTORE / folder.name


def sending_key_of(folder: Path) -> Path:
    """Return the file of a signed-out user's keys, which exists until the outbox is sent."""
    return key_of(folder).with_suffix(".sending")


def sync(path: Path) -> None:
    """Make the changes of a file or a folder durable."""
    if os.name == "posix":  # Windows cannot open a folder
        descriptor = os.open(path, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)


def save(file: Path, text: str) -> None:
    """Replace a file atomically and durably."""
    draft = file.with_suffix(".new")
    draft.write_text(text)
    sync(draft)
    move(draft, file)


def move(file: Path, target: Path) -> None:
    """Rename a file atomically and durably."""
    file.replace(target)
    sync(target.parent)


def open_agent(user: str) -> Agent | None:
    """Call this at a start or for a push. It never enrols, and returns None if the user is signed out."""
    folder = folder_of(user)
    if not (key_of(folder).exists() and (folder / "host.toml").exists()):
        return None
    return agent_of(folder, key_of(folder))


def agent_of(folder: Path, key: Path, suspended: bool = False) -> Agent:
    """Open the agent of an enrolled host."""
    return Agent(folder / "host.toml", secret_key=key.read_text().split()[1], suspended=suspended)


def sign_in(user: str, backend: Backend) -> Agent:
    """Call this only when the user asks to sign in. The user keeps a host whose logout has not been requested yet."""
    folder = folder_of(user)
    with LOCK:
        stop_sender(folder)
        erase_signed_out()
        for each in (KEYSTORE, LOGOUTS, USERS, folder):
            each.mkdir(0o700, exist_ok=True)
            sync(each.parent)
        if sending_key_of(folder).exists():
            note(folder, pending=[])
            move(sending_key_of(folder), key_of(folder))
        if not key_of(folder).exists():
            keys = generate_keys()
            save(key_of(folder), f"{keys.public} {keys.secret}")
        if not (folder / "host.toml").exists():
            credential, token = backend.enrol(user, key_of(folder).read_text().split()[0])
            save(folder / "logout.json", json.dumps([token, 0]))
            save(folder / "host.toml", credential)
        return agent_of(folder, key_of(folder))


def sign_out(user: str, agent: Agent, backend: Backend, timeout: float = 15) -> bool:
    """Erase the user's data at once, and send the outbox in a thread. Return whether that has ended within `timeout`.

    Stop the app's reader and timers first, and close its database. The next user can sign in during the wait.
    """
    folder = folder_of(user)
    with LOCK:
        if key_of(folder).exists():
            move(key_of(folder), sending_key_of(folder))
        with suppress(Error):
            agent.close(timeout=0)
        thread = start_sender(folder, backend)
    if thread:
        thread.join(timeout)
    return not sending_key_of(folder).exists()


def discard(user: str, backend: Backend) -> None:
    """Erase everything of a user, including unsent messages: on a shared device, or when the account is deleted.

    The user may be signed in or out. Close the app's agent first.
    """
    folder = folder_of(user)
    with LOCK:
        stop_sender(folder)
        for key in (key_of(folder), sending_key_of(folder)):
            if key.exists():
                key.unlink()
                sync(KEYSTORE)
    finish_sign_outs(backend)


def finish_sign_outs(backend: Backend) -> None:
    """Call this at every start, and when the network returns. It does not wait for the outboxes."""
    with LOCK:
        erase_signed_out()
        for folder in USERS.glob("*"):
            start_sender(folder, backend)
    request_logouts(backend)


def start_sender(folder: Path, backend: Backend) -> threading.Thread | None:
    """Return the thread that sends a signed-out user's outbox. Nobody reads its agent, so that acknowledges nothing."""
    if folder in SENDERS:
        SENDERS[folder][0].network_changed()
    elif sending_key_of(folder).exists():
        erase_signed_out()
        try:
            agent = agent_of(folder, sending_key_of(folder), suspended=True)
        except Error, OSError:  # such as a damaged state, which must not hold up the other users
            logging.exception("a signed-out user's outbox cannot be opened; it stays until discard() is called")
            return None
        SENDERS[folder] = agent, threading.Thread(target=send_outbox, args=[folder, agent, backend], daemon=True)
        SENDERS[folder][1].start()
    return SENDERS[folder][1] if folder in SENDERS else None


def stop_sender(folder: Path) -> None:
    """Close the agent that sends a signed-out user's outbox, if there is one."""
    if sender := SENDERS.pop(folder, None):
        with suppress(Error):
            sender[0].close(timeout=0)


def send_outbox(folder: Path, agent: Agent, backend: Backend) -> None:
    """Wait without a time limit until the outbox is empty or the host is revoked, and then end the host."""

    def is_current() -> bool:  # only under LOCK; False once the user has signed in again
        return folder in SENDERS and SENDERS[folder][0] is agent

    def is_settled() -> bool:
        return all(receipt.state != "pending" for receipt in receipts)

    try:
        with LOCK:
            if not is_current():
                return
            token, _, _, pending = read_note(folder)
            queued = [receipt.key for receipt in agent.receipts() if receipt.state == "pending"]
            pending = sorted({*map(tuple, pending or ()), *queued})  # after a full disk, the note may be outdated
            note(folder, pending=pending)  # so that a later run knows which failures the user has not seen
        receipts = [agent.receipt(key) for key in pending]
        reason, pause = None, 0.5
        if agent.status["outbox"]:
            agent.resume()
        while not reason and not agent.wait_for(is_settled, pause):
            has_ended = agent.status["state"] == "ended"
            if has_ended or agent.status["key_refused"]:  # a refusal may be temporary or forged, so ask the backend
                with suppress(OSError):
                    reason = backend.revocation(token)
                pause = min(2 * pause, 60)
            if has_ended and not reason:  # only a new agent dials again
                with LOCK:
                    if not is_current():
                        return
                    agent.close(timeout=0)
                    agent = agent_of(folder, sending_key_of(folder))
                    SENDERS[folder] = agent, threading.current_thread()
                receipts = [agent.receipt(key) for key in pending]
        failed = [receipt for receipt in receipts if receipt.state != "stored"]
        lost = max(len(failed), agent.status["outbox"])
        reason = reason or (failed[0].reason or failed[0].state if failed else agent.status["problem"])
        with LOCK:
            if not is_current():
                return
            note(folder, lost=lost, reason=reason if lost else None)
            stop_sender(folder)
            sending_key_of(folder).unlink()
            sync(KEYSTORE)
            erase_signed_out()
        request_logouts(backend)
    except Error, OSError:
        with LOCK:
            if is_current():
                logging.exception("sending a signed-out user's outbox has failed; finish_sign_outs() tries again")
                stop_sender(folder)


def read_note(folder: Path) -> list[Any]:
    """Return the logout token, the number of lost messages, their reason, and the keys of the messages to be sent."""
    return [*json.loads((folder / "logout.json").read_text()), None, None][:4]


def note(folder: Path, lost: int = 0, reason: str | None = None, pending: Sequence[object] = ()) -> None:
    """Save what the logout request will report."""
    with suppress(OSError):  # a full disk does not prevent a sign-out
        save(folder / "logout.json", json.dumps([read_note(folder)[0], lost, reason, pending]))


def erase_signed_out() -> None:
    """Delete each signed-out user's data, except what is needed to send the outbox and to request the logout."""
    with LOCK:
        for folder in list(USERS.glob("*")):
            if key_of(folder).exists() or folder in SENDERS:
                continue
            if sending_key_of(folder).exists():
                for entry in [entry for entry in folder.iterdir() if entry.name not in HOST_FILES]:
                    shutil.rmtree(entry) if entry.is_dir() else entry.unlink()
                sync(folder)
                with suppress(Error):  # `start_sender` reports a state that cannot be opened
                    erase_received(folder / "host.state")
                continue
            if (folder / "logout.json").exists():
                move(folder / "logout.json", LOGOUTS / uuid.uuid4().hex)
            shutil.rmtree(folder)
            sync(USERS)


def request_logouts(backend: Backend) -> None:
    """Tell the backend of each host that has ended."""
    for request in list(LOGOUTS.glob("*")):
        with suppress(OSError):
            token, lost, *reason = json.loads(request.read_text())
            backend.log_out(token, lost or 0, reason[0] if reason else None)
            request.unlink()
