"""The file that records revocations, rekeys and erasures beside the store."""

from __future__ import annotations

from roamcast.middleware.model.config_records import Entry, Version
from roamcast.mss_station.config import schema, withdrawals

MARK = schema.revocation_value()
OLD_KEY, NEW_KEY = "0" * 40, "1" * 40
REVOKED, ERASED = schema.revocation_key("ada", OLD_KEY), schema.erasure_key("ada")


def entries(time, values):
    return {key: Entry(key, Version(time, 0, "s1", 1), value) for key, value in values.items()}


def host(key=OLD_KEY, rekeys=0, number=1):
    return {"hosts/ada": schema.host_value(schema.HostRecord("ada", 1 << 32 | number, key, 1, rekeys))}


def test_only_withdrawals_are_recorded_and_only_once(tmp_path):
    configuration = entries(5, {**host(), REVOKED: MARK, "settings/copies": b"x"})
    for _ in range(2):
        withdrawals.catch_up(tmp_path, configuration)
    assert (tmp_path / withdrawals.FILE).read_text().count("\n") == 1
    assert withdrawals.missing(tmp_path, entries(1, host())) == {REVOKED: MARK}
    assert withdrawals.missing(tmp_path, configuration) == {}


def test_a_new_key_replaces_only_an_older_one_of_the_same_enrolment(tmp_path):
    rekeyed = host(NEW_KEY, rekeys=1)
    withdrawals.catch_up(tmp_path, entries(5, rekeyed))
    assert withdrawals.missing(tmp_path, entries(1, host())) == rekeyed
    for other in (host(rekeys=2), host(number=2), {"hosts/ada": None}, {"hosts/ada": b"invalid"}, {}):
        assert withdrawals.missing(tmp_path, entries(1, other)) == {}


def test_an_erasure_spares_a_later_owner_of_the_name(tmp_path):
    withdrawals.catch_up(tmp_path, entries(5, {ERASED: MARK}))
    assert withdrawals.missing(tmp_path, entries(1, host())) == {ERASED: MARK}
    assert withdrawals.missing(tmp_path, entries(9, host(NEW_KEY, number=2))) == {}
    assert withdrawals.missing(tmp_path, entries(9, {ERASED: None})) == {}


def test_a_forgotten_host_leaves_no_name_behind(tmp_path):
    values = {**host(NEW_KEY, rekeys=1), REVOKED: MARK, ERASED: MARK}
    withdrawals.catch_up(tmp_path, entries(5, {**values, "erased/bob": MARK}))
    withdrawals.record(tmp_path, entries(9, dict.fromkeys(values)).values())
    assert "ada" not in (tmp_path / withdrawals.FILE).read_text()
    assert list(withdrawals.read(tmp_path)) == ["erased/bob"]


def test_a_damaged_or_torn_line_affects_no_other_host(tmp_path):
    file = tmp_path / withdrawals.FILE
    withdrawals.catch_up(tmp_path, entries(5, {"erased/h1": MARK, "erased/h2": MARK, "erased/h45": MARK}))
    file.write_bytes(file.read_bytes().replace(b"h1", b"h3")[:-4])
    withdrawals.catch_up(tmp_path, entries(6, {"erased/h5": MARK}))
    assert list(withdrawals.read(tmp_path)) == ["erased/h2", "erased/h5"]


def test_a_file_that_cannot_be_written_causes_a_warning(tmp_path, caplog):
    (tmp_path / withdrawals.FILE).mkdir()
    withdrawals.catch_up(tmp_path, entries(5, {ERASED: MARK}))
    assert "withdrawals_unwritten" in caplog.text
