"""Each fault of tests/mutation/typescript.py, planted alone, fails one named test at the rule that it breaks."""

import re
import subprocess
from functools import partial

import pytest

from tests.conformance.agents import in_node
from tests.conformance.scripted import test_acknowledgements as acks
from tests.conformance.scripted import test_inbox as inbox
from tests.conformance.scripted import test_outcomes as outcomes
from tests.conformance.scripted import test_packs as packs
from tests.conformance.scripted import test_patience as patience
from tests.conformance.scripted import test_sessions as sessions
from tests.conformance.scripted import test_token as token
from tests.conformance.scripted.script import Script
from tests.mutation.typescript import FAULTS
from tests.support.bundles import edited_bundle, node_command
from tests.typescript import PACKAGE

unread = inbox.test_unread_messages_arrive_in_the_next_session
retained = inbox.test_a_crash_repeats_a_retained_message_but_not_its_acknowledged_subscription
crash_in_pack = partial(packs.test_a_crash_repeats_exactly_the_unacknowledged_messages, has_token=True)
move_in_pack = partial(packs.test_the_next_session_continues_behind_the_delivered_messages, has_token=True)
unconfirmed = sessions.test_an_unconfirmed_message_is_sent_again_in_a_new_session

IN_THE_SUITE = {
    "undelivered-is-given": (partial(unread, has_token=True), "each message arrives once"),
    "no-replay-check": (partial(unread, has_token=False), "each message arrives once"),
    "delivers-expired": (inbox.test_a_message_that_expires_unread_is_skipped_and_acknowledged, "an expired message"),
    "no-acked-sub": (partial(retained, has_token=True), "an acknowledged SUB is not repeated"),
    "no-presence-order": (inbox.test_outdated_presence_is_skipped_also_after_a_crash, "an earlier epoch"),
    "notices-unsaved": (inbox.test_notices_survive_a_crash_until_they_are_acknowledged, "notices survive"),
    "no-gap": (inbox.test_notices_survive_a_crash_until_they_are_acknowledged, "notices survive"),
    "no-parking": (acks.test_a_crash_repeats_exactly_the_unacknowledged_events, "unfinished events come first"),
    "stays-parked": (acks.test_a_crash_repeats_exactly_the_unacknowledged_events, "unfinished events come first"),
    "skipped-fill-window": (acks.test_expired_messages_behind_an_unfinished_event_leave_the_window, "'cursor': 99"),
    "open-packs-unsaved": (crash_in_pack, "continues behind its acknowledged messages"),
    "pack-starts-again": (move_in_pack, "each message of a pack arrives once"),
    "pack-is-undelivered": (move_in_pack, "an answer depends on the pack"),
    "no-skipped": (token.test_the_token_follows_the_stream, "includes `skipped`"),
    "no-past": (token.test_the_token_follows_the_stream, "`past` includes"),
    "acked-unreported": (token.test_the_token_follows_the_stream, "report `acked`"),
    "token-valid-early": (token.test_the_token_waits_for_messages_that_were_delivered_without_one, "is not valid"),
    "no-orphans": (token.test_a_message_whose_only_copy_was_lost_is_not_delivered_again, "orphans are dropped"),
    "no-timestamps": (token.test_a_topic_message_keeps_its_timestamp_when_it_is_resent, "the grant's clock"),
    "no-proof": (outcomes.test_the_newest_proof_is_saved_and_returned, "HELLO returns the proof"),
    "no-lost-receipt": (outcomes.test_messages_that_went_with_a_lost_station_are_reported_and_not_resent, "losses"),
    "no-prev-check": (sessions.test_a_frame_after_a_lost_one_is_not_accepted, "a wrong `prev`"),
    "no-sent-check": (sessions.test_a_pong_reveals_a_lost_last_frame, "`sent` is ahead"),
    "no-timeout": (partial(unconfirmed, station="silent"), "an overdue UACK"),
    "no-patience": (patience.test_a_slow_station_keeps_its_host_if_there_is_no_quicker_one, "a late WELCOME"),
    "patient-for-ever": (patience.test_a_silent_station_is_left_again_once_it_has_been_quick, "the slow period ends"),
    "no-pings": (sessions.test_an_idle_agent_pings_and_leaves_a_silent_station, "pings on an idle connection"),
    "any-nonce": (sessions.test_a_repeated_encrypted_frame_ends_the_connection, "a repeated nonce"),
    "data-cursor-at": (sessions.test_data_names_the_last_delivered_position_of_its_session, "last delivered"),
    "no-resend-after-wait": (sessions.test_the_outbox_is_sent_again_at_the_uack_after_a_wait, "asks for a resend"),
    "no-station-list": (sessions.test_new_lists_of_stations_are_used_and_saved, "the list in MOVE"),
    "no-hold": (sessions.test_a_replaced_process_does_not_attach_again_at_once, "pauses after REPLACED"),
}
"""The test, and a part of its failure's message."""

IN_UNIT_TESTS = {
    "no-sync": "a commit to a file",
    "no-snapshot-sync": "a commit to a file",
    "no-folder-sync": "a commit to a file",
    "no-sqlite-sync": "a commit to SQLite",
    "no-indexeddb-sync": "a commit to IndexedDB by an agent",
    "no-client-sync": "a commit to IndexedDB by a client",
}
"""The start of a test's name in durability.test.ts. Killing a process cannot reveal a missing sync."""


def test_each_fault_fits_the_source_and_has_a_test():
    assert sorted([*IN_THE_SUITE, *IN_UNIT_TESTS]) == sorted(FAULTS)
    assert all(edit.new in edit.applied(PACKAGE) for edit in FAULTS.values())


@pytest.mark.long
@pytest.mark.full("undelivered-is-given")
@pytest.mark.parametrize("fault", IN_THE_SUITE)
def test_the_suite_fails(fault, tmp_path):
    test, rule = IN_THE_SUITE[fault]
    launcher = in_node(edited_bundle("src/node.ts", [FAULTS[fault]], tmp_path))
    with Script(launcher, tmp_path) as script, pytest.raises(AssertionError, match=re.escape(rule)):
        test(script)


@pytest.mark.long
@pytest.mark.parametrize("fault", IN_UNIT_TESTS)
def test_a_unit_test_fails(fault, tmp_path):
    tests = edited_bundle("test/durability.test.ts", [FAULTS[fault]], tmp_path, "--packages=external")
    command = [*node_command(), "--test-reporter=tap", f"--test-name-pattern=^{IN_UNIT_TESTS[fault]}", tests]
    report = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False).stdout
    assert re.search(rf"^not ok \d+ - {IN_UNIT_TESTS[fault]}", report, re.MULTILINE), report
    assert "ERR_ASSERTION" in report
