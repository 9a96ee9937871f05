"""The changes that the script makes. Each returns once it has succeeded, and records its effect in the history."""

from __future__ import annotations

import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from examples.support.cluster import Station
from roamcast.mh_agent import generate_keys
from tests.soak.operations.group import Group
from tests.soak.operations.history import SIGN_UP, Account, Answer, History, Span
from tests.soak.operations.requests import Request, Requests


class Operator:
    """Several threads may make changes, if those concern different entries."""

    def __init__(self, group: Group, history: History, requests: Requests) -> None:
        self._group = group
        self._history = history
        self._make = requests.make
        self._post_once = requests.post_once
        self._lock = threading.Lock()
        self.secrets: dict[str, str] = {}
        """The secret key for each public key."""

    # ---- hosts ----

    def enrol(self, at: Station, name: str, group: str = "phones") -> None:
        """Enrol a host, or repeat its enrolment with the same key."""
        account = self._history.accounts.get(name)
        key = account.key if account else self._new_key()
        arguments = [name, f"--public-key={key}", "--groups", group, "--out", "-"]
        body = {"name": name, "public_key": key, "groups": [group]}
        with self._change(at, Request(SIGN_UP, arguments, "/hosts", body, name)):
            self._note_enrolment(name, key, group)

    def sign_up(self, at: Station, name: str) -> bool:
        """Try once to enrol a new phone, and return whether that has succeeded."""
        key, start = self._new_key(), self._history.now()
        body = {"name": name, "public_key": key, "groups": ["phones"]}
        if has_succeeded := self._post_once(at, Request(SIGN_UP, [name], "/hosts", body, name)):
            with self._lock:
                self._note_enrolment(name, key, "phones")
                self._history.note_permissions(self._history.since(start))
        return has_succeeded

    def enrol_many(self, at: Station, names: Sequence[str]) -> None:
        keys = {name: self._new_key() for name in names}
        file = self._group.directory / "hosts" / f"{names[0]}.csv"
        file.write_text("name,public_key,groups\n" + "".join(f"{name},{key},phones\n" for name, key in keys.items()))
        with self._change(at, Request("hosts enrol-many", [file, "--out", file.with_suffix("")])):
            for name, key in keys.items():
                self._note_enrolment(name, key, "phones")
        numbers, span = self.host_numbers(at), self._history.since(self._history.now())
        self._history.answers.extend([Answer(name, at.id, span, number=numbers.get(name)) for name in names])

    def rekey(self, at: Station, name: str) -> None:
        account, key = self._history.accounts[name], self._new_key()

        def has_key(station: Station) -> bool:
            return self._group.ask(station, "GET", f"/hosts/{name}").json().get("public_key") == key

        arguments = [name, f"--public-key={key}", "--out", "-"]
        self._make(at, Request("hosts rekey", arguments, f"/hosts/{name}/rekey", {"public_key": key}, name, has_key))
        account.former_keys.append(account.key)
        account.key = key

    def erase(self, at: Station, *names: str) -> None:
        erasure = Span(self._history.now())
        for name in names:
            self._history.accounts[name].erasure = erasure
        if len(names) == 1:
            request = Request("hosts erase", names, f"/hosts/{names[0]}/erase", host=names[0])
        else:
            file = self._group.directory / "hosts" / f"erase-{names[0]}.txt"
            file.write_text("\n".join(names))
            request = Request("hosts erase", ["--file", file])
        with self._change(at, request):
            erasure.end = self._history.now()
            for members in self._history.groups.values():
                members.difference_update(names)

    def credential(self, at: Station, name: str) -> str:
        """Return a host's credential with the current stations."""
        return self._group.get(at, f"/hosts/{name}/credential")["credential"]

    def _new_key(self) -> str:
        keys = generate_keys()
        self.secrets[keys.public] = keys.secret
        return keys.public

    def _note_enrolment(self, name: str, key: str, group: str) -> None:
        self._history.accounts.setdefault(name, Account(key, self._history.now()))
        self._history.groups.setdefault(group, set()).add(name)

    # ---- permissions ----

    def add_members(self, at: Station, group: str, names: Sequence[str]) -> None:
        with self._change(at, Request("host-groups add", [group, *names], f"/groups/{group}/add", {"hosts": names})):
            self._history.groups.setdefault(group, set()).update(names)

    def add_many_members(self, at: Station, group: str, names: Sequence[str]) -> None:
        """Make a bulk change by a command. If the station goes down, the command finishes it in the store."""
        with self._change(at, Request("host-groups add", [group, *names])):
            self._history.groups.setdefault(group, set()).update(names)

    def drop_member(self, at: Station, group: str, name: str) -> None:
        with self._change(at, Request("host-groups drop", [group, name], f"/groups/{group}/drop", {"hosts": [name]})):
            self._history.groups[group].discard(name)

    def add_topic(self, at: Station, topic: str, receiver: str) -> None:
        body = {"name": topic, "receive": [receiver]}
        with self._change(at, Request("topics add", [topic, "--receive", receiver], "/topics", body)):
            self._history.receivers[topic] = {receiver}

    def set_receivers(self, at: Station, topic: str, *receivers: str) -> None:
        arguments = [topic, "receive", *receivers, "--only"]
        body = {"permission": "receive", "who": receivers, "only": True}
        with self._change(at, Request("topics grant", arguments, f"/topics/{topic}/grant", body)):
            self._history.receivers[topic] = set(receivers)

    @contextmanager
    def _change(self, at: Station, request: Request) -> Iterator[None]:
        """Make a request. The block then records its effect."""
        start = self._history.now()
        self._make(at, request)
        with self._lock:
            yield
            self._history.note_permissions(self._history.since(start))

    # ---- stations ----

    def configure(self, at: Station, setting: str, value: str) -> None:
        self._make(at, Request("config set", [f"settings/{setting}", value]))

    def join(self, sponsor: Station) -> Station:
        return self._group.add(self._make(sponsor, Request("invite", path="/invitations", body={}))["token"])

    def retire(self, at: Station, station: Station, successor: Station) -> None:
        def has_begun(at: Station) -> bool:
            listed = self._make(at, Request("stations list"))
            return any(each["id"] == station.id and each["state"] != "active" for each in listed)

        self._group.leaving.add(station)
        self._make(at, Request("stations retire", [station.id, "--heir", successor.id], has_succeeded=has_begun))

    def back_up(self, station: Station) -> None:
        self._make(station, Request("backup", [self._group.directory / f"{station.id}.backup"]))

    def host_numbers(self, station: Station) -> dict[str, int]:
        return {host["name"]: host["number"] for host in self._make(station, Request("hosts list"))}

    def sync(self, stations: Sequence[Station]) -> None:
        """Wait until these stations have each other's changes."""
        start = self._history.now()
        for station in stations:
            if others := [each.id for each in stations if each is not station]:
                self._make(station, Request("config sync", others, "/sync", {"stations": others}))
        if set(stations) == set(self._group.members):
            self._history.syncs.append(self._history.since(start))
