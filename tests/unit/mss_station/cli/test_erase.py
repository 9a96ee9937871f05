"""`mss-station hosts erase` and `compact` at a stopped station."""

from __future__ import annotations

import json

import pytest

from roamcast.mss_station import Admin, NotFound
from roamcast.mss_station.cli import main
from roamcast.mss_station.store import read_lan
from tests.support.forking import run_forked
from tests.unit.mss_station.cli.stopped_station import Operator


@pytest.fixture
def operator(tmp_path, capsys):
    return Operator(tmp_path / "Zoë's station", capsys)


@pytest.mark.parametrize("is_revoked", [False, True])
def test_an_erased_host_leaves_all_lists_and_a_repetition_changes_nothing(operator, is_revoked):
    admin = Admin(operator.path)
    admin.groups.set("listed", ["ann", "bob"])
    admin.groups.add("added", ["ann", "bob"])
    admin.topics.add("news", send=["ann"], receive=["ann", "@added"])
    if is_revoked:
        admin.hosts.revoke("ann")
        assert not admin.hosts.get("ann").erased
    assert operator.json("hosts erase ann") == {"erased": "ann", "single_copy": False}
    assert [admin.groups.get(name).hosts for name in ("added", "listed", "trusted")] == [("bob",)] * 3
    assert operator.permitted("news", "send") == (), "an emptied list allows nobody"
    assert operator.permitted("news", "receive") == ("@added",)
    assert [(host.revoked, host.erased) for host in admin.hosts.page()] == [(True, True), (False, False)]
    assert [row.split()[2] for row in operator.output("hosts list").splitlines()[1:]] == ["erased", "enrolled"]

    before = read_lan(operator.path)
    operator.output("hosts erase ann")
    operator.output("hosts revoke ann")
    assert read_lan(operator.path) == before


@pytest.mark.parametrize(("verb", "outcome"), [("erase", "erased"), ("revoke", "revoked")])
def test_unknown_names_are_all_listed_or_skipped(operator, tmp_path, verb, outcome):
    names = tmp_path / "names"
    names.write_text("ann\nnobody\n\nbob\nno\x1bone/\n")
    before = read_lan(operator.path)
    code, out, err = operator.run(f"hosts {verb} --file", str(names))
    headline, *lines = err.splitlines()
    assert (code, out, read_lan(operator.path)) == (2, "", before)
    assert f"no host was {outcome}, and nothing has changed" in headline and "--skip-unknown" in headline
    assert lines == ["  line 2: there is no host 'nobody'", "  line 5: there is no host 'no\\x1bone/'"]
    with pytest.raises(NotFound, match="item 2") as raised:
        getattr(Admin(operator.path).hosts, verb)(["ann", "nobody"])
    assert raised.value.names == ("nobody",)

    assert operator.json(f"hosts {verb} nobody --skip-unknown")[outcome] == []
    assert read_lan(operator.path) == before
    said = operator.output(f"hosts {verb} --skip-unknown --file", str(names))
    assert f"{outcome} 2 hosts" in said and "skipped 2 unknown names" in said and "\x1b" not in said
    assert all(host[outcome] for host in operator.json("hosts list"))
    assert operator.json(f"hosts {verb} --skip-unknown --file", str(names)) == {
        outcome: ["ann", "bob"],
        "single_copy": False,
        "skipped": ["nobody", "no\x1bone/"],
    }


def test_a_malformed_list_is_not_reported_as_an_enrolment(operator, tmp_path):
    (tmp_path / "names").write_text("name,note\n,phone\n")
    code, _, err = operator.run("hosts erase --file", str(tmp_path / "names"))
    assert code == 2 and "nothing has changed" in err and "line 2" in err and "enrolled" not in err


def test_a_file_is_erased_whole(operator, tmp_path):
    names = tmp_path / "names"
    assert "either the name of a host or --file" in operator.refused("hosts erase")
    names.write_text("ann\nbob\n")
    assert "erased 2 hosts" in operator.output("hosts erase --file", str(names))
    assert all(host["erased"] for host in operator.json("hosts list"))


def test_an_erasure_cannot_be_undone(operator):
    key = Admin(operator.path).hosts.get("ann").public_key
    operator.output("hosts erase ann")
    assert "new name" in operator.refused("hosts enrol ann --out -")
    assert "new name" in operator.refused("hosts rekey ann --out -")
    assert "key" in operator.refused("hosts enrol other --out -", f"--public-key={key}")
    assert "cannot be deleted" in operator.refused("config delete erased/ann")
    assert "hosts erase" in operator.refused("config set erased/bob {}")


def test_compact_keeps_the_content(operator, capsys):
    before = read_lan(operator.path)
    assert main(["compact", str(operator.path), "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["bytes"] == (operator.path / "station.db").stat().st_size
    assert read_lan(operator.path) == before
    assert main(["compact", str(operator.path.parent)]) == 2
    assert "not a station directory" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ("--absent 6m", "at least one day"),
        ("--absent 180", "such as 180d"),
        ("--absent 99999999999999d", "such as 180d"),
        ("ann --absent 180d", "neither a name nor --file"),
        ("--absent 180d --skip-unknown", "needs a name or --file"),
        ("ann --dry-run", "needs --absent"),
    ],
)
def test_a_doubtful_selection_erases_nobody(operator, options, cause):
    done = run_forked("mss-station", "hosts", "erase", operator.path, *options.split())
    assert done.returncode == 2 and cause in done.stderr
    assert not any(host["erased"] for host in operator.json("hosts list"))
