"""The error classes and the warnings of `Admin`, which a program can act on without reading texts."""

from __future__ import annotations

import pytest

from roamcast.mh_agent import generate_keys
from roamcast.mss_station import Admin, HostRevoked, NameTaken, NewHost, UsageError
from roamcast.mss_station.requests.answers import check_answer, refusal

CASE_WARNING = "group 'Couriers' differs only in case from the existing group 'couriers'; they are separate groups"


def error_of(call, *arguments, **options):
    with pytest.raises(UsageError) as caught:
        call(*arguments, **options)
    with pytest.raises(UsageError) as answered:
        check_answer(refusal(caught.value))
    assert isinstance(answered.value, NameTaken) == isinstance(caught.value, NameTaken)
    assert isinstance(answered.value, HostRevoked) == isinstance(caught.value, HostRevoked)
    return caught.value


def test_a_taken_name_has_its_own_class(admin: Admin, tmp_path):
    key = admin.hosts.enrol("ann").host.public_key
    admin.hosts.enrol("bob", out=tmp_path / "bob.toml")
    admin.hosts.rekey("bob")
    admin.topics.add("news")
    admin.topics.add("pos.<host>")
    taken = [
        error_of(admin.hosts.enrol, "ann"),
        error_of(admin.hosts.enrol, "ann", public_key=generate_keys().public),
        error_of(admin.hosts.enrol, "bob", out=tmp_path / "bob.toml"),
        error_of(admin.topics.add, "news"),
        error_of(admin.topics.add, "pos.ann"),
    ]
    assert {type(error) for error in taken} == {NameTaken}
    others = [
        error_of(admin.hosts.enrol, "a b"),
        error_of(admin.hosts.enrol, "eve", public_key="short"),
        error_of(admin.hosts.enrol, "eve", public_key=key),
        error_of(admin.topics.add, "a b"),
    ]
    assert not any(isinstance(error, NameTaken) for error in others)
    admin.hosts.revoke("ann")
    assert {type(error_of(call, "ann")) for call in (admin.hosts.enrol, admin.hosts.rekey)} == {HostRevoked}


def test_an_enrolment_warns_once_of_a_new_group_that_differs_only_in_case(admin: Admin):
    assert admin.hosts.enrol("ann", groups=["couriers"]).warnings == ()
    assert admin.hosts.enrol("bob", groups=["Couriers"]).warnings == (CASE_WARNING,)
    assert admin.hosts.enrol("eve", groups=["Couriers"]).warnings == ()


@pytest.mark.parametrize("between, exists", [(0, False), (60, False), (0, True)])
def test_a_list_warns_of_groups_that_differ_only_in_case(admin: Admin, tmp_path, between, exists):
    if exists:
        admin.groups.add("couriers", ["zoe"])
    first = [NewHost(f"h{number}", groups=[] if exists else ["couriers"]) for number in range(1 + between)]
    hosts = [*first, NewHost("bob", groups=["Couriers"]), NewHost("eve", groups=["Couriers"])]
    assert admin.hosts.enrol_many(hosts, tmp_path / "out").warnings == (CASE_WARNING,)
