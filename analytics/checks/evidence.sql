-- Gaps in the evidence that only the events show. completeness.py checks the files. All findings are undecided.

-- table claimed_streams
-- One row for each origin, with the highest of its entries that any session's base covers.
SELECT slot, max(base) AS claimed FROM {{ ref('bases') }} GROUP BY slot

-- query mentioned_stations
-- One row for each station that is the origin of an unsettled entry, has entries that a base covers, or has asked for a
-- handoff. The audit expects a log of each.
SELECT slot FROM {{ ref('streams') }}
UNION SELECT slot FROM {{ ref('claimed_streams') }} WHERE claimed > 0
UNION SELECT slot FROM {{ ref('handoff_events') }}

-- view unknown_entries
-- One row for each origin that has an unsettled entry which is in no log, with the highest such entry. The entry must
-- have existed, because a later one is logged, or because a base or a repair covers it.
SELECT u.slot, max(u.n) AS n
FROM (
    SELECT slot, n - 1 AS n FROM {{ ref('runs') }}
    UNION SELECT slot, claimed FROM {{ ref('claimed_streams') }}
    {% if repairs %}
    UNION SELECT k.slot, {{ pick('r.delivered', 'k.slot') }}
    FROM {{ ref('restatements') }} r CROSS JOIN {{ all_slots('k') }} WHERE r.is_repair
    {% endif %}) u
ANTI JOIN {{ ref('entries') }} x ON x.id = {{ id('u.slot', 'u.n') }}
WHERE u.n >= {{ lookup('u.slot', floor, 1) }}
GROUP BY u.slot

-- query gap_extents
-- One row for each station, with two measures of what its log lacks. `last_unknown` is the highest of its own entries
-- that is in no log. `last_unplaced` is the time of the last entry that other stations have logged and it has not, by
-- their clocks. Each is 0 if there is no such entry.
--
-- That row has 0 as `restated_at`. Each of the station's repairs has one more, which leaves out the entries that the
-- station had yet to order then. They are not in the gap, and may just be in transit when the logs end.
WITH logged AS (SELECT * FROM {{ ref('entries') }} WHERE wall < {{ margin_start }} AND is_within_cut),
unplaced AS (
    SELECT k.slot AS station, 0 AS restated_at, {{ pick('x.wall', 'k.slot') }} AS wall
    FROM {{ all_slots('k') }}
    CROSS JOIN (SELECT {{ each('max(if(position# IS NULL, sent_at, NULL)) AS wall#') }} FROM logged) x
    UNION ALL
    SELECT r.station, r.wall,
        max(if({{ pick('x.position', 'r.station') }} IS NULL AND x.n <= {{ pick('r.delivered', 'x.slot') }},
            x.sent_at, NULL))
    FROM logged x CROSS JOIN {{ ref('restatements') }} r WHERE r.is_repair
    GROUP BY r.station, r.wall)
SELECT p.station, p.restated_at, coalesce(u.n, 0) AS last_unknown, coalesce(p.wall, 0) AS last_unplaced
FROM unplaced p LEFT JOIN {{ ref('unknown_entries') }} u ON u.slot = p.station

-- check positions_missing if any('position_gaps')
-- says the order of station {station} has no {positions} in its log
-- Finds a lack of evidence: a range of positions is absent from the middle of a station's logged order. A log begins
-- with the entries that its station has at that moment, and positions may rightly be missing among and directly after
-- those.
-- Example: a segment of station 1 was not uploaded, so its log goes from position 40 to position 61.
WITH beginnings AS (SELECT station, min_by(wall, position) AS wall FROM {{ ref('orders') }} GROUP BY station)
SELECT {{ severity_of('low.wall', 'g.station', otherwise='undecided') }} AS severity,
    g.station, g.low + 1 AS place, g.high - 1 AS other_place, high.wall,
    g.high - g.low - 1 AS count,
    if(g.high = g.low + 2, concat('position ', g.low + 1), concat('positions ', g.low + 1, ' to ', g.high - 1))
    AS positions
FROM {{ ref('position_gaps') }} g
JOIN {{ ref('orders') }} low ON low.station = g.station AND low.position = g.low
JOIN {{ ref('orders') }} high ON high.station = g.station AND high.position = g.high
JOIN beginnings b ON b.station = g.station
{% if any('long_beginnings') %}
ANTI JOIN {{ ref('long_beginnings') }} l ON l.station = g.station AND g.low <= l.reach
{% endif %}
WHERE low.seg <> 1 OR low.wall <> b.wall

-- check order_short if not floor
-- says hosts of station {station} have acknowledged its order up to position {place}, but its log ends at {logged}
-- Finds a lack of evidence: hosts have acknowledged positions beyond the end of their station's logged order. It runs
-- only if no earlier night has settled anything. A lost station's gap explains any session there, also an adopted one,
-- whose time may follow the loss.
-- Example: bob has acknowledged position 12 at station 1, whose log has entries only up to position 9.
{% set began = 'if(' ~ among('s.station', lost) ~ ', 0, min(s.wall))' %}
SELECT {{ severity_of(began, 's.station', otherwise='undecided') }} AS severity,
    s.station, max(s.reported) AS place, coalesce(max(x.highest), 0) AS logged
FROM {{ ref('logged_sessions') }} s LEFT JOIN {{ ref('order_extents') }} x ON x.station = s.station
{% if until and any('clients_moved_at_midnight') %}
ANTI JOIN {{ ref('clients_moved_at_midnight') }} z ON z.client = s.client
{% endif %}
GROUP BY s.station
HAVING max(s.reported) > coalesce(max(x.highest), 0)

-- check log_ends_early if retired
-- says the log of station {station} ends before its retirement: it lacks its last entry, {message}
-- Finds a lack of evidence: a station has handed its hosts over, and its log lacks the last of its own entries. No
-- other station need have seen the segment that it closed last, so the files alone do not show this.
-- Example: station 2 retires after its entry 9, and is switched off before it has uploaded the segment with that entry.
SELECT {{ severity_of('sent_at', 'slot', otherwise='undecided') }} AS severity, slot AS station, id AS message, wall
FROM {{ ref('entries') }} JOIN (SELECT slot, highest FROM {{ ref('streams') }}) t USING (slot)
WHERE n = {{ lookup('slot', cuts, 'highest') }} AND NOT has_origin AND greatest(hlc, wall) < {{ margin_start }}
    AND {{ among('slot', retired | select('in', reach) | reject('in', lost) | reject('in', gaps_of_day) | list) }}
