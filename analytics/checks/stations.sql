-- Checks of each station's order by itself, and of the stations' agreement on the facts.

-- check order_conflict if any('position_conflicts')
-- says station {station} has two messages at position {place} of its order: {message} and {other}
-- Finds two different entries at the same position of one station's order.
-- Example: the log of station 1 has both ada's m1 and bob's m2 at position 7.
SELECT station, holder AS message, id AS other, position AS place, wall FROM {{ ref('position_conflicts') }}
WHERE id <> holder

-- check facts_differ if any('conflicting_entry_events')
-- says stations {station} and {other_station} disagree about message {message}: {differences}
-- Finds an entry whose facts, such as its sender, kind or addressee, differ between two `order` events.
-- Example: station 1 logs its entry 5 as a direct message to bob, and station 2 logs it as one to cid.
SELECT station, other_station, message, wall, differences, count
FROM (
    SELECT *, count(*) OVER (PARTITION BY message) AS count,
        row_number() OVER (PARTITION BY message ORDER BY wall, turn) AS rank
    FROM (
        SELECT o.station, r.station AS other_station, o.id AS message, o.wall, o.turn, concat_ws(', '
            {% for fact in FACTS %},
                if(o.{{ fact }} <> r.{{ fact }}, concat('{{ fact }} ', o.{{ fact }}, ' and ', r.{{ fact }}), NULL)
            {% endfor %}) AS differences
        FROM {{ ref('conflicting_entry_events') }} o
        JOIN {{ ref('conflicting_entry_events') }} r ON r.id = o.id AND r.turn = 1)
    WHERE differences <> '')
WHERE rank = 1

-- check ordered_twice if any('repeats')
-- says station {station} ordered {message} again at {place}
-- Finds an entry that one station has at more than one position of its order.
-- Example: station 2 orders entry 5 of station 1 at position 7, and again at position 9.
SELECT station, id AS message, position AS place, wall FROM {{ ref('repeats') }}

-- table position_gaps if any('order_extents', 'has_gaps')
-- One row for each range of positions that is absent from a station's log. The log has the positions `low` and `high`,
-- and none between them.
WITH present AS (
    SELECT station, lowest, highest FROM {{ ref('position_bitmaps') }} WHERE bit_count(bits) = 32
    UNION ALL
    SELECT station, 32 * word + bit, 32 * word + bit
    FROM (SELECT *, explode(sequence(0, 31)) AS bit FROM {{ ref('position_bitmaps') }} WHERE bit_count(bits) < 32)
    WHERE (shiftright(bits, CAST(bit AS INT)) & 1) = 1)
SELECT station, low, lowest AS high
FROM {{ scan('present', 'station', 'lowest', max={'low': 'highest'}, exclusive=true) }}
WHERE lowest > low + 1

-- check order_hole if any('runs', 'follows_gap AND n > ' ~ lookup('slot', floor, 1))
-- says station {station} ordered {other} at {place}, {previous:message} at {previous_position}, and nothing between
-- Finds entries of an origin that a station skipped, although its log has all positions between their neighbours.
-- Example: station 2 orders entries 4 and 6 of station 1 at positions 10 and 11, and never orders entry 5.
WITH neighbours AS (
    SELECT station, slot, n, id, position, wall,
        {{ id('slot', 'previous_n') }} AS previous
    FROM {{ scan(ref('orders'), 'station, slot', 'n', ties='position', max={'previous_n': 'n'}, exclusive=true) }}
    WHERE n > previous_n + 1)
SELECT x.station, x.previous + 1 AS message, x.id AS other, x.position AS place, x.wall, x.id - x.previous - 1 AS count,
    x.previous, {{ pick('t.position', 'x.station') }} AS previous_position
FROM neighbours x JOIN {{ ref('entry_positions') }} t ON t.id = x.previous
ANTI JOIN {{ ref('position_gaps') }} g ON g.station = x.station
    AND g.low >= least(x.position, {{ pick('t.position', 'x.station') }})
    AND g.high <= greatest(x.position, {{ pick('t.position', 'x.station') }})

-- check beyond_cut if cuts
-- says {message} was ordered, but the stream of station {station} was cut at {cut}
-- Finds an entry beyond the cut of a station that has ended, which another station has ordered. Entries that only lost
-- stations had ordered do not count: they were lost with those stations, although their hosts may have received them.
-- Example: station 1 is declared lost with its stream cut at entry 8, and station 2 orders its entry 9.
SELECT slot AS station, id AS message, wall, {{ lookup('slot', cuts, NEVER) }} AS cut
FROM {{ ref('entries') }}
WHERE NOT is_within_cut
    AND (false {% for slot in slots if slot not in lost %}
        OR (position{{ slot }} > 0 AND slot <> {{ slot }}){% endfor %})

-- table entries_missing_at_origin if any('entries', 'NOT has_origin')
-- One row for each origin and severity, with the number of entries that other stations have ordered but the origin's
-- own log lacks, and the first of them.
--
-- That is a violation once the origin's log continues for the grace period, and undecided if that log may end early.
-- It is information if the origin was lost, or if its log reaches midnight, because the entry then stays unsettled. An
-- entry does not count if an earlier day's gap explains it. Nor does it just before midnight, because the origin may
-- order an entry after its peers do, or its clock may be ahead.
--
-- An origin orders its entry only once it knows of a copy, which a partition can delay for days. Its log therefore
-- continues only while it orders its own entries, or those of a station that has this one (`heard_at`).
WITH reach AS (SELECT {{ each('max(wall#) AS wall#') }} FROM {{ ref('streams') }}),
contacts AS (
    SELECT x.id, max(if(t.slot = x.slot OR {{ pick('x.position', 't.slot') }} IS NOT NULL,
        {{ pick('t.wall', 'x.slot') }}, NULL)) AS heard_at
    FROM {{ ref('entries') }} x CROSS JOIN {{ ref('streams') }} t WHERE NOT x.has_origin GROUP BY x.id),
graded AS (
    SELECT x.slot, x.id, x.wall,
        CASE
            WHEN {{ among('x.slot', lost) }} THEN 'info'
            WHEN {{ among('x.slot', gaps_of_day) }} THEN 'undecided'
            WHEN {{ in_gap('x.slot', 'x.sent_at') }} THEN NULL
            WHEN greatest(x.hlc, x.wall) >= {{ margin_start }} THEN NULL
            WHEN greatest(x.hlc, x.wall) + {{ grace }} < h.heard_at THEN 'violation'
            ELSE '{{ 'info' if until else 'undecided' }}'
        END AS severity
    FROM {{ ref('entries') }} x JOIN {{ ref('streams') }} t ON t.slot = x.slot
    JOIN contacts h ON h.id = x.id CROSS JOIN reach r
    WHERE coalesce(x.n > t.lowest_own, {{ among('x.slot', gaps_of_day) }}
        OR {{ pick('r.wall', 'x.slot') }} IS NOT NULL))
SELECT slot AS station, severity, min(id) AS message, min_by(wall, id) AS wall, count(*) AS count,
    if(count(*) > 1, concat(' and ', count(*) - 1, ' more'), '') AS more
FROM graded
WHERE severity IS NOT NULL
GROUP BY slot, severity

-- check invented if any('entries_missing_at_origin')
-- says the log of station {station} lacks its message {message}{more}, which another station has ordered
-- Finds entries that a station has ordered but their origin never logged, although the origin's log is complete and
-- continues for the grace period.
-- Example: station 2 orders entry 6 of station 1. The log of station 1 goes on for days and has no such entry.
SELECT * FROM {{ ref('entries_missing_at_origin') }} WHERE severity = 'violation'

-- check origin_log_missing if any('entries_missing_at_origin')
-- says the log of station {station} lacks its message {message}{more}, which another station has ordered
-- Finds a lack of evidence: entries are absent from their origin's log, which is incomplete or ends too soon to prove a
-- fault. If the origin was lost, or a later night can decide, this is only information.
-- Example: station 2 orders entry 6 of station 1, whose segment with that entry was not uploaded.
SELECT * FROM {{ ref('entries_missing_at_origin') }} WHERE severity <> 'violation'

-- check messages_unknown
-- says no log has {count} of station {station}'s messages {n} to {highest}
-- Finds a lack of evidence: entries of an origin are in no log, although a later entry is logged or a base covers them.
-- It is not reported if an earlier day's gap explains them.
-- Example: the base of bob's session covers station 1 up to entry 9, and the logs have only its entries 1 to 6.
SELECT 'undecided' AS severity, slot AS station, slot, lowest AS n, highest, highest - lowest + 1 - known AS count
FROM (
    SELECT t.slot, t.lowest, t.known, greatest(t.highest, b.claimed) AS highest
    FROM {{ ref('streams') }} t LEFT JOIN {{ ref('claimed_streams') }} b ON b.slot = t.slot
    {% if gap_ends %}
    ANTI JOIN {{ ref('unknown_entries') }} u ON u.slot = t.slot AND {{ severity_of(0, 'u.slot') }} = 'earlier'
        AND (u.n <= {{ lookup('u.slot', last_unknown, 0) }} OR {{ among('u.slot', lost) }})
    {% endif %})
WHERE highest - lowest + 1 > known

-- view short_logs
-- One row for each station whose log may end early, with the first entry that it lacks, and the time at which the
-- missing part `begins` at the earliest.
--
-- A run over all logs has no midnight that each must reach, so the upload of one may lag unnoticed. The only sign is
-- that it lacks own entries which other stations have, and those may just be in transit.
SELECT station, message, wall, least(wall, {{ lookup('station', reach, 0) }}) - {{ margin }} AS begins
FROM {{ ref('entries_missing_at_origin') }}
WHERE severity = 'undecided' AND NOT {{ among('station', gap_ends) }}
