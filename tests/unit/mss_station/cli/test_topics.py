"""`mss-station topics` and `groups`, and `config` on their keys, at a stopped station."""

from __future__ import annotations

import json

import pytest

from roamcast.middleware.model.config_records import Entry, PutEntry, PutHistory, Version
from roamcast.mss_station.config import topic_schema, topic_updates
from roamcast.mss_station.config.topic_schema import TopicRecord
from roamcast.mss_station.config.topic_updates import past_topics
from roamcast.mss_station.store import read_lan
from roamcast.transport.segment.keys import read_keys
from tests.unit.mss_station.cli.stopped_station import LATE, Operator

ARRIVES = "takes effect at each station as soon as it arrives there\n"


# ---- topics ----


def test_a_topic_is_created_listed_and_removed(operator: Operator) -> None:
    assert "no topics" in operator.output("topics list")
    text = operator.output("topics add weather --send ann,@crew")
    assert text.splitlines() == [
        "topic weather is created",
        "may send on weather: @crew, ann",
        "may receive on weather: @backend, @trusted",
        "no such host or group yet: @crew",
        ARRIVES.strip(),
    ]
    operator.output("topics add news")
    operator.output("config set settings/topic-default *")
    assert operator.json("topics list") == [
        {"name": "news", "send": None, "receive": None},
        {"name": "weather", "send": ["@crew", "ann"], "receive": None},
    ]
    listed = operator.output("topics list")
    assert "weather  @crew, ann  *" in listed and "presence is off" in listed and "the station is stopped" in listed
    text = operator.output("topics remove weather")
    assert text == f"topic weather is deleted: every subscription to it ends\n{ARRIVES}"
    assert [topic["name"] for topic in operator.json("topics list")] == ["news"]
    assert [key for key in operator.held() if key.startswith("topics/")] == ["topics/news"], (
        "its permissions are deleted too"
    )


def test_the_audit_gets_the_names_of_current_and_removed_topics(operator: Operator) -> None:
    names = {}
    for name in ("news", "weather", "pos.<host>"):
        operator.output(f"topics add {name}")
        names[operator.number(name)] = name
    operator.output("topics remove weather")
    assert read_keys(operator.output("logs keys").encode()).topics == names


def test_a_topic_number_is_never_reused(operator: Operator, monkeypatch: pytest.MonkeyPatch) -> None:
    draws = iter([4, 4, 4, 9, 9, 4, 12])
    monkeypatch.setattr(topic_updates.secrets, "randbelow", lambda most: next(draws))
    operator.output("topics add news")
    operator.output("topics add weather")
    assert (operator.number("news"), operator.number("weather")) == (5, 10)
    operator.output("topics remove news")
    operator.output("topics add news")
    assert operator.number("news") == 13, "5 is in the history only"
    assert set(past_topics(operator.path)) == {5, 10, 13}


def test_a_recreated_topic_does_not_inherit_a_leftover_list(operator: Operator) -> None:
    """A permission was granted at another station while the topic was removed here."""
    left = Entry("topics/news/send", Version(1, 0, "s2", 5), topic_schema.names_value(["bob"]), None, bytes(64))
    operator.put(PutEntry(left))
    assert "topics/news/send" in operator.held()
    operator.output("topics add news")
    assert "topics/news/send" not in operator.held()
    assert operator.permitted("news", "send") == ("@backend", "@trusted")


def test_granting_and_revoking_on_a_list(operator: Operator) -> None:
    operator.output("topics add news", "--send", "")
    assert operator.permitted("news", "send") == () and operator.json("topics list")[0]["send"] == []
    text = operator.output("topics grant news send bob ann,@crew")
    assert text.startswith("may send on news: @crew, ann, bob\nit replaces nobody, written at s1 on ")
    assert operator.output("topics grant news send ann") == "nothing to change\n"
    operator.output("topics revoke news send bob zoe")
    assert operator.permitted("news", "send") == ("@crew", "ann"), "zoe could not anyway"
    operator.output("topics revoke news send *")
    assert operator.permitted("news", "send") == ()
    operator.output("topics grant news send *")
    assert operator.permitted("news", "send") is None
    assert operator.output("topics grant news send *") == "nothing to change\n"


def test_restricting_an_open_topic_requires_only(operator: Operator) -> None:
    operator.output("config set settings/topic-default *")
    operator.output("topics add news")
    text = operator.refused("topics grant news receive ann")
    assert "every host may already receive on 'news'; use --only to allow only ann" in text
    text = operator.refused("topics revoke news receive ann")
    assert "first create one" in text and "topics grant DIR news receive --only WHO" in text
    text = operator.output("topics grant news receive ann --only")
    assert text.splitlines() == ["may receive on news: ann", ARRIVES.strip()]
    assert operator.permitted("news", "receive") == ("ann",)
    record = topic_schema.read_topic("topics/news", operator.held()["topics/news"])
    assert record.lists == ("receive",) and operator.permitted("news", "send") is None
    operator.output("topics grant news receive bob --only")
    assert operator.permitted("news", "receive") == ("bob",)


def test_revoking_everybody_closes_an_open_topic(operator: Operator) -> None:
    operator.output("topics add news")
    operator.output("topics revoke news send *")
    assert operator.permitted("news", "send") == ()


def test_a_permission_held_through_a_group_cannot_be_revoked_directly(operator: Operator) -> None:
    operator.output("host-groups set crew ann bob")
    operator.output("topics add news --receive @crew")
    text = operator.refused("topics revoke news receive ann")
    assert "ann may receive on 'news' as a member of @crew" in text and "host-groups drop DIR crew ann" in text
    operator.output("topics revoke news receive @crew")
    assert operator.permitted("news", "receive") == ()


@pytest.mark.parametrize(
    ("line", "text"),
    [
        ("topics add news", "topic 'news' already exists"),
        ("topics add a/b", "not a valid topic name"),
        ("topics add $presence", "not a valid topic name"),
        ("topics add x --send a/b", "topics/x/send: 'a/b' is not a host name, @GROUP or '*'"),
        ("topics grant x send ann", "there is no topic 'x'"),
        ("topics grant news send a/b", "is not a host name"),
        ("topics revoke x send ann", "there is no topic 'x'"),
        ("topics remove x", "there is no topic 'x'"),
        ("host-groups set a/b ann", "not a valid group name"),
        ("host-groups set crew @other", "groups/crew: '@other' is not a host name"),
        ("host-groups set crew *", "groups/crew: '*' is not a host name"),
        ("host-groups drop crew ann", "there is no group 'crew'"),
        ("host-groups delete crew", "there is no group 'crew'"),
        ("config set topics/x {}", "there is no topic 'x'"),
        ("config set topics/x/send ann", "there is no topic 'x'"),
        ("config set topics/news/see ann", "must be topics/<topic>, topics/<topic>/send or topics/<topic>/receive"),
        ("config set topics/news/send [1]", "must contain only names"),
        ("config set topics/news/send [", "not a JSON list"),
        ("config set topics/news/send a/b", "is not a host name"),
        ("config set topics/news 7", "must be one JSON object"),
        ("config set topics/news {}", "number cannot be changed by hand: it is chosen at random when the topic"),
        ("config set groups/a/b ann", "not a valid group name"),
        ("config delete topics/x", "there is no entry 'topics/x': nothing to delete"),
        ("config delete topics/news/send", "nothing to delete"),
        ("config delete groups/crew", "nothing to delete"),
        ("config set settings/topics-per-host 1001", "from 1 to 1000"),
        ("config set settings/presence maybe", "one of off, on"),
    ],
)
def test_a_usage_error_is_reported_and_changes_nothing(operator: Operator, line: str, text: str) -> None:
    operator.output("topics add news")
    assert text in operator.refused(line)


def test_an_unknown_permission_is_a_usage_error(operator: Operator) -> None:
    with pytest.raises(SystemExit) as caught:
        operator.run("topics grant news see ann")
    assert caught.value.code == 2


def test_topics_are_bounded(operator: Operator, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(topic_updates, "TOPICS_MAX", 2)
    operator.output("topics add a")
    operator.output("topics add b")
    assert "there are 2 topics, which is the limit" in operator.refused("topics add c")
    operator.output("topics remove a")
    operator.output("topics add c")


# ---- groups ----


def test_a_group_is_set_changed_listed_and_deleted(operator: Operator) -> None:
    for name in ("backend", "trusted"):
        operator.output("host-groups delete", name)
    assert operator.output("host-groups list") == "no groups\n"
    text = operator.output("host-groups set crew ann zoe")
    assert text == f"hosts of group crew: ann, zoe\nno such host or group yet: zoe\n{ARRIVES}"
    assert operator.output("host-groups add crew ann") == "nothing to change\n"
    operator.output("host-groups add @crew bob")
    operator.output("host-groups drop crew zoe eve")
    operator.output("host-groups add deck ann")
    operator.output("host-groups set shore")
    assert operator.json("host-groups list") == {"crew": ["ann", "bob"], "deck": ["ann"], "shore": []}
    assert operator.output("host-groups list").splitlines()[1:] == [
        "crew     ann, bob",
        "deck     ann",
        "shore    nobody",
    ]
    operator.output("host-groups drop deck ann")
    text = operator.output("host-groups delete crew")
    assert text == f"group crew is deleted: in permission lists it matches no host\n{ARRIVES}"
    assert operator.json("host-groups list") == {"deck": [], "shore": []}


# ---- the same by config ----


def test_permissions_and_groups_are_configuration_entries(operator: Operator) -> None:
    operator.output("topics add news")
    text = operator.output("config set topics/news/send", '["bob", "@crew"]')
    assert text == f"topics/news/send is @crew, bob\n{ARRIVES}"
    assert operator.output("config get topics/news/send") == "@crew, bob\n"
    assert operator.json("config get topics/news/send")["value"] == ["@crew", "bob"]
    text = operator.output("config set topics/news/send", "ann")
    assert text.startswith("topics/news/send is ann\nit replaces @crew, bob, written at s1 on ")
    operator.output("config set topics/news/receive", "")
    assert operator.output("config get topics/news/receive") == "nobody\n"
    operator.output("config set groups/crew", "ann, bob")
    assert operator.output("config get groups/crew") == "ann, bob\n"
    listed = " ".join(operator.output("config list").split())
    assert "topics/news/receive nobody" in listed and "groups/crew ann, bob" in listed
    assert operator.permitted("news", "receive") == () and operator.permitted("news", "send") == ("ann",)
    assert "has permission lists; use `mss-station topics remove" in operator.refused("config delete topics/news")
    operator.output("config set settings/topic-default *")
    for permission in topic_schema.PERMISSIONS:
        text = operator.output(f"config delete topics/news/{permission}")
        assert text.startswith(f"topics/news/{permission} is deleted: every host has this permission\nit replaces ")
        assert operator.permitted("news", permission) is None
    assert operator.output("config delete topics/news").startswith("topics/news is deleted\n")
    assert operator.output("config delete groups/crew").startswith("groups/crew is deleted\n")
    states = [(line["value"], line["state"]) for line in operator.json("config history topics/news/send")]
    assert states == [(None, "holds"), (["ann"], "replaced"), (["@crew", "bob"], "replaced")]
    assert not [key for key in operator.held() if key.startswith(("topics/", "groups/crew"))]


def test_setting_the_same_value_is_a_new_write(operator: Operator) -> None:
    operator.output("topics add news --send ann")
    assert operator.output("config set topics/news/send ann").startswith("topics/news/send is ann\nit replaces ann, ")


def test_a_field_that_another_release_knows_can_be_set(operator: Operator) -> None:
    operator.output("topics add news --send ann")
    value = operator.json("config get topics/news")["value"]
    operator.output("config set topics/news", json.dumps(value | {"class": "live"}))
    operator.output("topics grant news receive ann --only")
    after = operator.json("config get topics/news")["value"]
    assert after == {"number": value["number"], "lists": ["send", "receive"], "class": "live"}


def test_a_change_reports_the_overridden_write(operator: Operator) -> None:
    """After two stations changed one list concurrently, the next change reports the write that lost."""
    operator.output("topics add news --send ann")
    lines = read_lan(operator.path).entries["topics/news/send"]
    first = lines.version
    winner = Entry(lines.key, Version(LATE, 0, "s2", 5), topic_schema.names_value(["bob"]), first, bytes(64))
    loser = Entry(lines.key, Version(LATE - 1, 0, "s3", 5), topic_schema.names_value(["eve"]), first, bytes(64))
    operator.put(PutEntry(winner), PutHistory(winner, 1), PutHistory(loser, 1, winner.version))
    text = operator.output("topics grant news send ann")
    assert "may send on news: ann, bob\nit replaces bob, written at s2 on " in text
    assert "which overrode the concurrent write eve, written at s3 on " in text
    report = operator.json("topics revoke news send bob")
    assert report == {
        "name": "news",
        "written": ["topics/news/send"],
        "unseen": {},
        "lacking": {},
        "single_copy": False,
    }


def test_a_removal_reports_the_overridden_write(operator: Operator) -> None:
    own = topic_schema.topic_value(TopicRecord("news", 7))
    winner = Entry("topics/news", Version(LATE, 0, "s2", 5), own, Version(1, 0, "s1", 1), bytes(64))
    loser = Entry("topics/news", Version(LATE - 1, 0, "s3", 5), None, Version(1, 0, "s1", 1), bytes(64))
    operator.put(PutEntry(winner), PutHistory(winner, 1), PutHistory(loser, 1, winner.version))
    assert "which overrode the concurrent write (deleted), written at s3" in operator.output("topics remove news")


def test_an_undecodable_list_can_be_replaced_and_is_removed_with_its_topic(operator: Operator) -> None:
    operator.output("topics add news --send ann")
    operator.put(PutEntry(Entry("topics/news/send", Version(LATE, 0, "s2", 5), b"\xff", None, bytes(64))))
    assert operator.permitted("news", "send") == ()
    assert "topics/news/send" in operator.refused("topics grant news send bob")
    operator.output("config set topics/news/send bob")
    assert operator.permitted("news", "send") == ("bob",)
    operator.put(PutEntry(Entry("topics/news", Version(LATE, 0, "s2", 5), b"\xff", None, bytes(64))))
    operator.output("topics remove news")
    assert not [key for key in operator.held() if key.startswith("topics/")]


def test_a_family_is_managed_like_one_topic(operator: Operator) -> None:
    assert "only the host NAME sends on pos.NAME" in operator.output("topics add pos.<host> --send * --receive ann")
    operator.output("topics grant pos.<host> receive bob")
    assert operator.json("topics list") == [{"name": "pos.<host>", "send": None, "receive": ["ann", "bob"]}]
    assert "already exists, as a host's topic in the family" in operator.refused("topics add pos.ann")
    operator.output("topics add pos.summary")
    operator.output("topics remove pos.<host>")
    assert [topic["name"] for topic in operator.json("topics list")] == ["pos.summary"]


@pytest.mark.parametrize("name", ["pos.*", "pos<host>", "pos.<name>", "<host>", "pos.<host>.x", "a.<host>.<host>"])
def test_a_misspelt_family_is_refused_with_the_right_form(operator: Operator, name: str) -> None:
    assert "as in 'pos.<host>'" in operator.refused("topics add", name)


def test_the_name_of_a_family_leaves_room_for_every_host(operator: Operator) -> None:
    operator.output("topics add", 31 * "p" + ".<host>")
    assert "at most 31 characters" in operator.refused("topics add", 32 * "p" + ".<host>")


def test_a_family_over_existing_topics_gets_a_warning(operator: Operator) -> None:
    operator.output("topics add pos.ann")
    code, _, err = operator.run("topics add pos.<host>")
    assert code == 0 and "are not part of pos.*: pos.ann" in err
