-- The stations and hosts that the events mention. roster.py numbers them.

-- query logged_slots
-- One row for each pair of a station (`slot`) and a station that its events mention (`other`), which may be itself.
-- Every station in either column gets a column in the audit's vectors.
SELECT DISTINCT station AS slot, slot AS other FROM {{ ref('order_events') }}
{% for event in ('session', 'member') if any(event ~ '_events') %}
UNION SELECT station, station FROM {{ ref(event ~ '_events') }}
{% endfor %}
{% for event in ('closed', 'subscribed') if any(event ~ '_events') %}
UNION SELECT station, slot FROM {{ ref(event ~ '_events') }}
{% endfor %}

-- query logged_clients
-- One row for each host and incarnation that a station's event or a carried entry mentions.
SELECT DISTINCT host, incarnation FROM {{ ref('order_events') }} WHERE host <> 0
{% for event in ('session', 'ack', 'member', 'handoff', 'ended', 'subscribed', 'live', 'resumed')
    if any(event ~ '_events') %}
UNION SELECT host, incarnation FROM {{ ref(event ~ '_events') }}
{% endfor %}
{% if any('carried_entries') %}UNION SELECT host, incarnation
FROM {{ ref('carried_entries') }} WHERE host <> 0{% endif %}

-- query forgotten_incarnations if ignored_later_subs and any('restated_host_events')
-- One row for each incarnation that a station restates for a host without a carried session. The states of 0.4.0
-- and earlier lack such an incarnation once its BIND entry is settled, so the first night after them adopts it.
SELECT DISTINCT host, incarnation
FROM {{ ref('restated_host_events') }}
ANTI JOIN (SELECT host FROM {{ ref('session_events') }} WHERE seg = 0) carried USING (host)
WHERE incarnation <> 0 AND epoch = 0

-- query logged_names if any('host_events')
-- One row for each host that has a logged name, with the last such name. A name in a log takes precedence over a
-- carried one.
SELECT host, name
FROM (SELECT *, row_number() OVER (PARTITION BY host ORDER BY seg > 0 DESC, station DESC, seg DESC, off DESC, name)
    AS turn
      FROM {{ ref('host_events') }})
WHERE turn = 1

-- query logged_station_ends if any('closed_events')
-- One row for each `closed` event, in which `station` records that station `slot` has ended at entry `cut`. `heir` is
-- its successor, or 0 if it was lost. The event `precedes_logs` if it was carried or adopted instead of read from a
-- log.
SELECT station, slot, heir, cut, wall, seg = 0 AS precedes_logs
FROM {{ ref('closed_events') }} ORDER BY slot, station, wall, heir

-- query logged_retirements if any('retired_events')
-- One row for each station that has retired according to another, even if its removal is not final.
SELECT DISTINCT slot FROM {{ ref('retired_events') }}

-- table recalled_departures
-- One row for each client of a forgotten host that a log mentions again, as a carried `member` event without a time.
-- For example, the last segment of a lost station is found months later, with a session of bob. Without his departure,
-- he would count as a member whom all stations omit. Which station the event names does not matter.
SELECT -1 AS file, {{ slots[0] }} AS station, 0 AS seg, 0 AS off, 0 AS wall, c.host, c.incarnation, {{ LEFT }} AS what,
    no_base.base
FROM {{ ref('clients') }} c
SEMI JOIN {{ ref('forgotten_clients') }} f ON f.client = c.client
ANTI JOIN {{ ref('member_events') }} m ON m.host = c.host AND m.what = {{ LEFT }}
CROSS JOIN (SELECT collect_list(CAST(NULL AS BIGINT)) AS base) no_base
