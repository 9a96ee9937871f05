-- Each station's order, and the log entries with their position at every station.
--
-- There is one `order` event per entry and station. Only this file reads them all; other steps read `entries`, which
-- has one row per entry and a column per station.

-- table order_words
-- The positions that occur, as bit sets of 32. Counting bits finds repeated and missing positions without a sort.
SELECT station, shiftright(position, 5) AS word, count(*) AS events, min(position) AS lowest, max(position) AS highest,
    bit_or(shiftleft(CAST(1 AS BIGINT), CAST(position & 31 AS INT))) AS bits
FROM {{ ref('order_events') }}
GROUP BY ALL

-- table order_extents
SELECT station, min(lowest) AS lowest, max(highest) AS highest,
    sum(events) > sum(bit_count(bits)) AS has_repeats,
    sum(bit_count(bits)) <= max(highest) - min(lowest) AS has_gaps
FROM {{ ref('order_words') }}
GROUP BY station

-- table displaced if any('order_extents', 'has_repeats')
-- Events for a position that an earlier event holds.
SELECT file, off, station, position, wall, id, holder
FROM (
    SELECT *, row_number() OVER same AS turn, first_value(id) OVER same AS holder
    FROM (SELECT *, {{ id('slot', 'n') }} AS id FROM {{ ref('order_events') }})
    WINDOW same AS (PARTITION BY station, position ORDER BY wall, id, seg, off, file))
WHERE turn > 1

-- view order_rows
{% if any('displaced') %}
SELECT o.*, {{ id('o.slot', 'o.n') }} AS id, d.file IS NULL AS is_placed
FROM {{ ref('order_events') }} o LEFT JOIN {{ ref('displaced') }} d ON d.file = o.file AND d.off = o.off
{% else %}
SELECT *, {{ id('slot', 'n') }} AS id, true AS is_placed FROM {{ ref('order_events') }}
{% endif %}

-- view orders
-- Includes the entries that an earlier night has settled.
SELECT station, position, id, slot, n, wall, file, seg, off FROM {{ ref('order_rows') }} WHERE is_placed

-- table tallies
-- What all stations logged about each entry. position# and wall# are its first position and its time at station #. The
-- facts are compared by a salted hash, so that few bytes per event are shuffled.
SELECT id, min(digest) <> max(digest) OR count(if(station = {{ slot_of('id') }}, 1, NULL)) <> 1 AS is_doubtful,
    count(position) AS placings,
    {{ each('min(if(station = #, position, NULL)) AS position#') }},
    {{ each('min(if(station = #, wall, NULL)) AS wall#') }}
FROM (
    SELECT /*+ REPARTITION(id) */ id, station, if(is_placed, position, NULL) AS position,
        if(is_placed, wall, NULL) AS wall, {{ hash_function }}({{ salt }}, {{ FACTS | join(', ') }}) AS digest
    FROM {{ ref('order_rows') }})
GROUP BY id

-- table testimonies if any('tallies', 'is_doubtful')
-- The events of entries on whose facts stations disagree, or which the origin did not log exactly once. The one with
-- turn 1 counts: the origin's, else the earliest.
SELECT o.*, row_number() OVER (PARTITION BY o.id ORDER BY o.station <> o.slot, o.wall, o.station, o.seg, o.off) AS turn
FROM {{ ref('order_rows') }} o SEMI JOIN {{ ref('tallies') }} t ON t.id = o.id AND t.is_doubtful

-- view facts
-- One row per entry of the logs or of the backlog.
{% set columns = 'id, slot, n, wall, station = slot AS has_origin, ' ~ FACTS | join(', ') %}
SELECT r.id, r.slot, r.n, r.wall, r.has_origin, {{ FACTS | join(', ') }}, t.placings,
    {{ each('t.position#, t.wall#') }},
    false AS is_backlog
FROM (
    SELECT {{ columns }}, false AS is_testified FROM {{ ref('order_rows') }} WHERE station = slot
    {% if any('testimonies') %}UNION ALL SELECT {{ columns }}, true
    FROM {{ ref('testimonies') }} WHERE turn = 1{% endif %}) r
JOIN {{ ref('tallies') }} t ON t.id = r.id AND t.is_doubtful = r.is_testified
{% if any('carried_entries') %}
ANTI JOIN {{ ref('backlog_entries') }} b ON b.id = r.id
UNION ALL
SELECT id, slot, n, wall, has_origin, {{ FACTS | join(', ') }}, placings, {{ each('position#, wall#') }}, true
FROM {{ ref('backlog_entries') }}
{% endif %}

-- table all_entries
-- `message` identifies a message: the entry's id, or the lowest id of a message that was resent (see resends.sql).
-- (`scope`, `target`) is the audience. For presence, which has no sender, `place` is the rank of the host's
-- incarnation. `sent_at` is the time of acceptance, which precedes replication; a hybrid clock may also be ahead.
SELECT f.id, f.slot, f.n, f.kind, f.number, f.hlc, f.addressee, f.size, f.wall, f.has_origin, f.placings,
    {{ each('f.position#, f.wall#') }},
    least(f.hlc, f.wall) AS sent_at, c.client,
    c.client IS NOT NULL AND {{ among('f.kind', SENT_KINDS) }} AS is_sent,
    f.n < {{ lookup('f.slot', floor, 0) }} AS is_settled, f.is_backlog,
    f.n <= {{ lookup('f.slot', cuts, NEVER) }} AS is_within_cut,
    {{ among('f.kind', SENT_KINDS) }} AND coalesce(f.number <= c.settled_number, false) AND NOT f.is_backlog
        {{ 'OR r.id IS NOT NULL' if any('unlogged_repeats') }} AS repeats_settled,
    CASE WHEN f.kind >= {{ Kind.ONLINE }} THEN f.taken_epoch
        ELSE {{ place('f.taken_epoch', 'f.taken_cursor') }} END AS place,
    CASE
        WHEN f.kind = {{ Kind.BROADCAST }} THEN {{ TO_ALL }}
        WHEN f.kind IN ({{ Kind.MAIL }}, {{ Kind.REFUSED }}) THEN {{ TO_HOST }}
        WHEN {{ among('f.kind', PUBLISHED_KINDS) }} THEN {{ TO_TOPIC }}
        WHEN {{ among('f.kind', SUBSCRIPTION_KINDS) }} AND c.client IS NOT NULL THEN {{ TO_SENDER }}
        ELSE {{ TO_NOBODY }}
    END AS scope,
    CASE
        WHEN f.kind = {{ Kind.BROADCAST }} THEN 0
        WHEN {{ among('f.kind', SUBSCRIPTION_KINDS) }} THEN c.client
        ELSE f.addressee
    END AS target,
{% if any('aliases') %}
    coalesce(a.message, f.id) AS message, coalesce(a.copies, 1) AS copies, a.id IS NOT NULL AS is_resent,
    coalesce(a.is_contested, false) AS is_contested
{% else %}
    f.id AS message, 1 AS copies, false AS is_resent, false AS is_contested
{% endif %}
FROM {{ ref('facts') }} f
LEFT JOIN {{ ref('clients') }} c ON c.host = f.host AND c.incarnation = f.incarnation AND f.kind < {{ Kind.ONLINE }}
{% if any('aliases') %}LEFT JOIN {{ ref('aliases') }} a ON a.id = f.id{% endif %}
{% if any('unlogged_repeats') %}LEFT JOIN {{ ref('unlogged_repeats') }} r ON r.id = f.id{% endif %}

-- view entries
SELECT * FROM {{ ref('all_entries') }} WHERE NOT is_settled

-- view known_entries
-- `entries` and those of the backlog (see backlog.sql).
SELECT * FROM {{ ref('all_entries') }} WHERE NOT is_settled OR is_backlog

-- view placements
-- `entries` with one row per station that ordered the entry.
SELECT *
FROM (
    SELECT k.station, {{ pick('x.position', 'k.station') }} AS position, {{ pick('x.wall', 'k.station') }} AS placed_at,
        x.id, x.slot, x.n, x.message, x.kind, x.scope, x.target, x.hlc, x.wall, x.sent_at, x.is_resent,
        x.repeats_settled
    FROM {{ ref('entries') }} x CROSS JOIN {{ all_slots('k', 'station') }})
WHERE position IS NOT NULL

-- table repeats if any('tallies', 'placings > ' ~ each('if(position# IS NULL, 0, 1)', ' + '))
-- The further positions of entries that a station ordered more than once.
SELECT o.station, o.position, o.wall, o.id
FROM {{ ref('orders') }} o JOIN {{ ref('tallies') }} t ON t.id = o.id
WHERE o.position > {{ pick('t.position', 'o.station') }}

-- table runs
-- A run is a stretch of one origin's entries that a station ordered without a gap and in sequence. This table has the
-- first entry of each run. A correct log has one run per origin, apart from the backlog of a station that joined.
SELECT station, slot, n, id, position, previous IS NULL AS follows_gap
FROM (
    SELECT k.station, x.slot, x.n, x.id,
        {{ pick('x.position', 'k.station') }} AS position, {{ pick('b.position', 'k.station') }} AS previous
    FROM {{ ref('entries') }} x LEFT JOIN {{ ref('entries') }} b ON b.id = x.id - 1
    CROSS JOIN {{ all_slots('k', 'station') }}
    WHERE {{ each('NOT coalesce(b.position# < x.position#, false)', ' OR ') }})
WHERE position IS NOT NULL AND (previous IS NULL OR previous > position)

-- table streams
-- The entries of each origin that are in some log. From `first_late` on, they are within the margin before midnight.
SELECT slot, min(n) AS lowest, max(n) AS highest, count(*) AS known, min(if(has_origin, n, NULL)) AS lowest_own,
    min(if(hlc >= {{ edge }}, n, NULL)) AS first_late, {{ each('max(wall#) AS wall#') }}
FROM {{ ref('entries') }}
GROUP BY slot

-- table station_progress
-- The highest entry of each origin that a station ordered. The log of a station that joined begins with its backlog,
-- which lacks the entries that nobody needed, so it does not show how far that station had come.
WITH beginnings AS (SELECT station, min_by(placed_at, position) AS began FROM {{ ref('placements') }} GROUP BY station),
origins AS (
    SELECT station, slot, max(n) AS highest, max(if(placed_at <> began, n, NULL)) AS highest_later,
        count(if(placed_at = began, 1, NULL)) AS initial, max(if(placed_at = began, position, NULL)) AS initial_end
    FROM {{ ref('placements') }} JOIN beginnings USING (station)
    GROUP BY station, slot)
SELECT station, slot, if(max(initial_end) OVER whole > sum(initial) OVER whole, highest_later, highest) AS highest
FROM origins
WINDOW whole AS (PARTITION BY station)

-- view unordered
-- The entries that a running station with a complete log has yet to order. A repair shows where a gap has ended.
SELECT p.station, x.id, x.message, x.scope, x.hlc, x.repeats_settled
FROM {{ ref('entries') }} x JOIN {{ ref('station_progress') }} p ON p.slot = x.slot AND x.n > p.highest
WHERE x.is_within_cut AND NOT {{ among('p.station', cuts) }} AND (NOT {{ in_gap('p.station', 'x.sent_at') }}
    {% for r in repairs if r.station not in gaps_of_day and r.wall + margin >= gap_ends.get(r.station, NEVER) %}
    OR (p.station = {{ r.station }} AND x.n > {{ lookup('x.slot', r.ordered, 0) }})
    {% endfor %})
