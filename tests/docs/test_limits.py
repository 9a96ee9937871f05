"""Every figure in the tables of the limits page is the one in the code."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from roamcast.mh_agent import AgentSettings
from roamcast.mh_agent.network import uplink_queue
from roamcast.middleware.custody import slowed
from roamcast.middleware.mobile_host import parking
from roamcast.middleware.model.host_frames import LIVE_BYTES_MAX
from roamcast.middleware.model.settings import Settings
from roamcast.middleware.peer_link.core import SKEW_MAX
from roamcast.middleware.state import queue_room
from roamcast.mss_station.config import cluster_syntax, topic_schema, topic_updates
from roamcast.mss_station.config.profiles import STANDARD
from roamcast.mss_station.config.settings import SETTINGS, Kind
from roamcast.mss_station.monitoring import server
from roamcast.mss_station.net import guard, hosts, live_queues
from roamcast.mss_station.services import invitations
from roamcast.mss_station.system import control, datadir
from roamcast.transport import limits
from roamcast.transport.identity import toml_files
from roamcast.transport.segment import keys
from roamcast.transport.sockets.file_limit import FILES_MAX
from roamcast.transport.values import read_duration, read_size

pytestmark = pytest.mark.quick


REFERENCE = Path(__file__).resolve().parents[2] / "docs/reference"
PAGE = (REFERENCE / "limits.md").read_text("utf-8")
ROWS = [[cell.strip() for cell in line.split("|")[1:-1]] for line in PAGE.splitlines() if line.startswith("| ")]

FIXED = {
    "Bytes from a client before it is authenticated": guard.HANDSHAKE_BYTES_MAX,
    "Bytes from a client before its first frame is read": guard.FIRST_FRAME_BYTES_MAX,
    "Bytes of an unfinished multipart message": guard.UNFINISHED_BYTES_MAX,
    "Surplus parts of one message": hosts.PARTS_MAX,
    "Time until a connection's first frame": guard.FIRST_FRAME_WAIT,
    "Connections of one host that have sent a frame": guard.CONNECTIONS_PER_KEY_MAX,
    "Slowed messages in a station's memory, for one sender": slowed.SESSION_BYTES_MAX,
    "Slowed messages in a station's memory, for all senders": slowed.STATION_BYTES_MAX,
    "Stations, including retired and lost ones": limits.SLOT_MAX,
    "Clusters": cluster_syntax.CLUSTERS_MAX,
    "Open invitations of one station": invitations.OPEN_MAX,
    "Validity of an invitation": invitations.VALID_MAX,
    "Topics": topic_updates.TOPICS_MAX,
    "Names in one permission list or setting": topic_schema.LIST_BYTES_MAX,
    "Name of a host, host group, topic or station": max(n for n in range(999) if toml_files.NAME.fullmatch("a" * n)),
    "Name of a topic family, without `.<host>`": topic_schema.FAMILY_PREFIX_MAX,
    "Headers of a message": limits.HEADERS_MAX,
    "Names and values of a message's headers": limits.HEADER_BYTES_MAX,
    "Difference between a station's clock and its peers'": SKEW_MAX,
    "Parked events of one agent": parking.EVENTS_MAX,
    "Parked bytes of one agent": parking.BYTES_MAX,
    "Size of one queue, relative to the room that is left on the disk": 100 * queue_room.REFUSED_FROM,
    "Used share of a station's disk": 100 - 100 // datadir.FREE_SHARE,
    "Body of a live message": LIVE_BYTES_MAX,
    "Live messages that wait for an agent's link": uplink_queue.LIVE_MESSAGES_MAX,
    "Bytes that wait for an agent's link": uplink_queue.LIVE_BYTES_MAX,
    "Live messages of one host that wait at its station": live_queues.FRAMES_MAX,
    "Body of a station mail": limits.BODY_BYTES_MAX,
    "Open files of a station, one per connection": FILES_MAX,
    "Invalid frames on one connection": hosts.BAD_FRAMES_MAX,
    "Takeovers of one name by another device in a minute": Settings().takeovers_max,
    "Frame from a host": limits.UP_FRAME_BYTES_MAX,
    "Commands connected to one station": control.CLIENTS_MAX,
    "Connections to the HTTP port": server.CONNECTIONS_MAX,
    "Credential, key file or `station.toml`": toml_files.FILE_BYTES_MAX,
    "Key list for the audit": keys.FILE_BYTES_MAX,
}


def in_code(limit: str, changed_with: str) -> object:
    if (name := re.match(r"`([a-z_-]+)`", changed_with)) is None:
        return FIXED[limit]
    if name[1] not in SETTINGS:
        return getattr(AgentSettings(), name[1])
    setting = SETTINGS[name[1]]
    assert changed_with.endswith("downwards") == (setting.most == setting.default), limit
    of_new_group = {**STANDARD.settings, **STANDARD.for_new_groups}
    return setting.read(of_new_group[name[1]]) if name[1] in of_new_group else setting.default


def test_every_limit_has_the_value_of_the_code():
    stated = {row[0]: row for row in ROWS if len(row) == 4 and row[0] != "Limit"}
    assert stated.keys() >= FIXED.keys()
    for limit, value, changed_with, _ in stated.values():
        text = value.replace(",", "").removesuffix(" %")
        assert (read_duration(text) or read_size(text)) == in_code(limit, changed_with), limit


def test_the_permissions_have_the_defaults_of_the_code():
    page = (REFERENCE / "settings.md").read_text("utf-8")
    stated = dict(re.findall(r"(?m)^\| `(.*?)` \| `(.*?)` \|.*\| host names and @groups", page))
    assert stated == {name: setting.default for name, setting in SETTINGS.items() if setting.kind is Kind.HOSTS}


def test_every_setting_that_is_a_limit_is_on_the_page():
    names = [name for name, setting in SETTINGS.items() if name.endswith("-max") or "Maximum" in setting.about]
    assert [name for name in names if f"`{name}`" not in PAGE] == ["live-entries"]  # it tunes headers
