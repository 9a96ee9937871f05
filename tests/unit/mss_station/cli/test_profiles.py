"""Profiles and the setting `topic-default`, at a stopped station."""

from __future__ import annotations

import json
import random

from roamcast.mss_station import Admin
from roamcast.mss_station.admin.profiles import differences
from roamcast.mss_station.cli import main
from roamcast.mss_station.config.profiles import OPEN_SIGNUP
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.stored import read_configuration
from roamcast.mss_station.store import read_lan

APPLY = "config apply open-signup"


def test_a_new_group_has_the_profile(tmp_path):
    options = "--id s1 --group g --hosts 127.0.0.1:1 --stations 127.0.0.1:2 --profile open-signup"
    assert main(["init", str(tmp_path), *options.split()]) == 0
    assert differences(tmp_path, OPEN_SIGNUP.settings) == ()


def test_a_dry_run_and_a_repetition_write_nothing(operator):
    operator.output("host-groups add backend bob")
    before = read_lan(operator.path).entries
    planned = operator.json(APPLY, "--dry-run")["changed"]
    assert read_lan(operator.path).entries == before
    assert {"name": "may-broadcast", "present": "@backend @trusted", "wanted": "@backend"} in planned
    assert operator.json(APPLY)["changed"] == planned
    after = read_lan(operator.path).entries
    assert operator.output(APPLY).startswith("no setting differs\nbackends: bob\n")
    assert read_lan(operator.path).entries == after


def test_a_user_who_signed_up_as_backend_gains_no_rights(operator):
    Admin(operator.path).hosts.enrol("backend")
    code, _, errors = operator.run(APPLY)
    assert code == 0 and "if it is yours" in errors
    assert operator.json("host-groups list")["backend"] == []


def test_existing_topics_keep_their_receivers_and_are_reported(operator):
    operator.output("config set settings/topic-default *")
    operator.output("host-groups add backend bob")
    for topic in ("old", "chat --send * --receive ann", "private --send ann --receive ann"):
        operator.output(f"topics add {topic}")
    record = operator.held()["topics/old"]
    warnings = json.loads(operator.run(APPLY, "--json")[1])["warnings"]
    assert [text.partition(";")[0] for text in warnings] == [
        "every host may still send on chat",
        "only backends may send on old, instead of *",
        "every host may still receive on old",
    ]
    assert operator.held()["topics/old"] == record, "a new record could overtake its list, and end subscriptions"
    operator.output("topics add new")
    operator.output("topics grant new receive ann")
    assert operator.json("topics list")[1:3] == [
        {"name": "new", "send": ["@backend"], "receive": ["@backend", "ann"]},
        {"name": "old", "send": ["@backend"], "receive": None},
    ]
    assert "topic-default applies (@backend)" in operator.output("config delete topics/old/receive")
    assert operator.permitted("old", "receive") == ("@backend",)


def test_the_default_does_not_depend_on_the_order_of_arrival(operator, seed):
    Admin(operator.path).hosts.enrol("eve")
    for line in ("topics add news", "host-groups add crew bob", "config set settings/topic-default ann,@crew"):
        operator.output(line)
    config, image, _ = read_configuration(operator.path)
    entries, number, rng = list(image.entries.values()), operator.number("news"), random.Random(seed)

    def senders(registry):
        topics = registry.topics()
        return {host.name for host in registry.hosts() if topics.may_send(number, host.number)}

    for _ in range(30):
        registry = ConfigRegistry(config.info, {})
        for entry in rng.sample(entries, len(entries)):
            registry.apply(entry)
            senders(registry)
        assert senders(registry) == {"ann", "bob"}
        registry.drop("groups/crew/bob")
        assert senders(registry) == {"ann"}
        registry.drop("settings/topic-default")
        assert senders(registry) == {"ann", "bob", "eve"}
