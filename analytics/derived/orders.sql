-- Each station's order, and the log entries with their position at every station.
--
-- There is one `order` event per entry and station. Only this file reads them all; other steps read `entries`, which
-- has one row per entry and a column per station.
--
-- A pack is delivered as a whole, so all steps treat it as one message. Only the checks of sequence numbers and of
-- journals look inside, and the figures weigh it by its `message_count`.

-- table position_bitmaps
-- One row for each station and block of 32 positions in which it has logged an entry. `bits` has one bit for each
-- position that occurs. Counting the bits finds repeated and missing positions without a sort.
SELECT station, shiftright(position, 5) AS word, count(*) AS events, min(position) AS lowest, max(position) AS highest,
    bit_or(shiftleft(CAST(1 AS BIGINT), CAST(position & 31 AS INT))) AS bits
FROM {{ ref('order_events') }}
GROUP BY ALL

-- table order_extents
-- One row for each station that has logged an entry, with its lowest and highest position, and with whether any
-- position in that range is repeated or missing.
SELECT station, min(lowest) AS lowest, max(highest) AS highest,
    sum(events) > sum(bit_count(bits)) AS has_repeats,
    sum(bit_count(bits)) <= max(highest) - min(lowest) AS has_gaps
FROM {{ ref('position_bitmaps') }}
GROUP BY station

-- table position_conflicts if any('order_extents', 'has_repeats')
-- One row for each `order` event whose position an earlier event of the same station already holds. `id` is this
-- event's entry, and `holder` is the entry that keeps the position.
SELECT file, off, station, position, wall, id, holder
FROM (
    SELECT *, row_number() OVER same AS turn, first_value(id) OVER same AS holder
    FROM (SELECT *, {{ id('slot', 'n') }} AS id FROM {{ ref('order_events') }})
    WINDOW same AS (PARTITION BY station, position ORDER BY wall, id, seg, off, file))
WHERE turn > 1

-- view order_rows
-- One row for each `order` event, with the id of its entry. `is_placed` is false if an earlier event holds its
-- position. `message_count` is the number of messages that the entry stands for by that station's log.
SELECT o.*, {{ id('o.slot', 'o.n') }} AS id, {{ 'd.file IS NULL' if any('position_conflicts') else 'true' }} AS is_placed,
    {{ 'coalesce(p.count, 1)' if any('packed_events') else 'CAST(1 AS BIGINT)' }} AS message_count
FROM {{ ref('order_events') }} o
{% if any('position_conflicts') %}
LEFT JOIN {{ ref('position_conflicts') }} d ON d.file = o.file AND d.off = o.off
{% endif %}
{% if any('packed_events') %}
LEFT JOIN (SELECT station, slot, n, max(count) AS count FROM {{ ref('packed_events') }} GROUP BY station, slot, n) p
    ON p.station = o.station AND p.slot = o.slot AND p.n = o.n
{% endif %}

-- view orders
-- One row for each station and logged position of its order, with the entry at that position. This includes the entries
-- that an earlier night has settled.
SELECT station, position, id, slot, n, wall, file, seg, off FROM {{ ref('order_rows') }} WHERE is_placed

-- table entry_positions
-- One row for each entry in the logs that were read, with a summary of what all stations logged about it. position# and
-- wall# are its first position and time at station #, and `position_count` counts its positions at all stations. It
-- `has_conflict` if the stations disagree on its facts (such as sender, kind and addressee), or if its origin did not
-- log it exactly once. The facts are compared by a salted hash, so that few bytes per event are shuffled.
SELECT id, min(digest) <> max(digest) OR count(if(station = {{ slot_of('id') }}, 1, NULL)) <> 1 AS has_conflict,
    count(position) AS position_count,
    {{ each('min(if(station = #, position, NULL)) AS position#') }},
    {{ each('min(if(station = #, wall, NULL)) AS wall#') }}
FROM (
    SELECT /*+ REPARTITION(id) */ id, station, if(is_placed, position, NULL) AS position,
        if(is_placed, wall, NULL) AS wall, {{ hash_function }}({{ salt }}, {{ FACTS | join(', ') }}) AS digest
    FROM {{ ref('order_rows') }})
GROUP BY id

-- table conflicting_entry_events if any('entry_positions', 'has_conflict')
-- One row for each `order` event of an entry on whose facts the stations disagree, or which its origin did not log
-- exactly once. The audit goes by the event with `turn` 1, which is the origin's if there is one, and otherwise the
-- earliest.
SELECT o.*, row_number() OVER (PARTITION BY o.id ORDER BY o.station <> o.slot, o.wall, o.station, o.seg, o.off) AS turn
FROM {{ ref('order_rows') }} o SEMI JOIN {{ ref('entry_positions') }} t ON t.id = o.id AND t.has_conflict

-- view facts
-- One row for each entry in the logs or in the carried backlog, with the version of its facts that the audit goes by,
-- and with its position and time at each station. `has_origin` says whether the origin's own log has the entry.
{% set columns = 'id, slot, n, wall, station = slot AS has_origin, ' ~ FACTS | join(', ') %}
SELECT r.id, r.slot, r.n, r.wall, r.has_origin, {{ FACTS | join(', ') }}, t.position_count,
    {{ each('t.position#, t.wall#') }},
    false AS is_backlog
FROM (
    SELECT {{ columns }}, false AS is_conflicting FROM {{ ref('order_rows') }} WHERE station = slot
    {% if any('conflicting_entry_events') %}UNION ALL SELECT {{ columns }}, true
    FROM {{ ref('conflicting_entry_events') }} WHERE turn = 1{% endif %}) r
JOIN {{ ref('entry_positions') }} t ON t.id = r.id AND t.has_conflict = r.is_conflicting
{% if any('carried_entries') %}
ANTI JOIN {{ ref('backlog_entries') }} b ON b.id = r.id
UNION ALL
SELECT id, slot, n, wall, has_origin, {{ FACTS | join(', ') }}, position_count, {{ each('position#, wall#') }}, true
FROM {{ ref('backlog_entries') }}
{% endif %}

-- table all_entries
-- One row for each entry in the logs or in the carried backlog, settled or not, with its sender (`client`) and
-- audience.
--
-- `message` identifies the message: it is the entry's id, or the lowest id of a message that was resent (see
-- resends.sql). (`scope`, `target`) is the audience: everybody, a host, a topic, the sender itself or nobody. `place`
-- is how far the sender had received when it sent. Presence has no sender, so there it is the rank of the host's
-- incarnation. An arrival report has no sender either.
--
-- `sent_at` is the time of acceptance. It is the earlier of the logged time, which may follow replication, and the
-- hybrid clock, which may be ahead. An entry `has_old_number` if an earlier night has settled its sequence number, or
-- if its message's first entry is in no log. It then `repeats_settled` and is for nobody, unless it is a refusal, which
-- always reaches the sender.
{% set has_old_number -%}
    ({{ among('f.kind', SENT_KINDS) }} AND coalesce(f.number <= c.settled_number, false) AND NOT f.is_backlog
        {{ 'OR r.id IS NOT NULL' if any('unlogged_repeats') }})
{%- endset %}
SELECT f.id, f.slot, f.n, f.kind, f.number, f.hlc, f.addressee, f.size, f.wall, f.has_origin, f.position_count,
    f.message_count, {{ each('f.position#, f.wall#') }},
    least(f.hlc, f.wall) AS sent_at, c.client,
    c.client IS NOT NULL AND {{ among('f.kind', SENT_KINDS) }} AS is_sent,
    f.n < {{ lookup('f.slot', floor, 0) }} AS is_settled, f.is_backlog,
    f.n <= {{ lookup('f.slot', cuts, NEVER) }} AS is_within_cut,
    {{ has_old_number }} AS has_old_number, {{ has_old_number }} AND f.kind <> {{ Kind.REFUSED }} AS repeats_settled,
    CASE WHEN f.kind >= {{ Kind.ONLINE }} THEN f.taken_epoch
        ELSE {{ place('f.taken_epoch', 'f.taken_cursor') }} END AS place,
    CASE
        WHEN f.kind = {{ Kind.BROADCAST }} THEN {{ TO_ALL }}
        WHEN {{ among('f.kind', DIRECT_KINDS) }} THEN {{ TO_HOST }}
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
-- One row for each entry that no earlier night has settled. These are the entries that this night checks in full.
SELECT * FROM {{ ref('all_entries') }} WHERE NOT is_settled

-- view known_entries
-- One row for each entry that is unsettled, or that is settled but carried in some host's backlog (see backlog.sql).
SELECT * FROM {{ ref('all_entries') }} WHERE NOT is_settled OR is_backlog

-- table packs if any('packed_events') or (backlog_has_counts and any('carried_entries', 'message_count > 1'))
-- One row for each entry that is a pack, or the refusal of one.
SELECT id, message_count FROM {{ ref('all_entries') }} WHERE message_count > 1

-- view placements
-- One row for each unsettled entry and each station that has ordered it, with its first position there and the time
-- (`placed_at`).
SELECT *
FROM (
    SELECT k.station, {{ pick('x.position', 'k.station') }} AS position, {{ pick('x.wall', 'k.station') }} AS placed_at,
        x.id, x.slot, x.n, x.message, x.kind, x.scope, x.target, x.hlc, x.wall, x.sent_at, x.is_resent,
        x.repeats_settled, x.message_count
    FROM {{ ref('entries') }} x CROSS JOIN {{ all_slots('k', 'station') }})
WHERE position IS NOT NULL

-- table repeats if any('entry_positions', 'position_count > ' ~ each('if(position# IS NULL, 0, 1)', ' + '))
-- One row for each further position of an entry that a station has ordered more than once.
SELECT o.station, o.position, o.wall, o.id
FROM {{ ref('orders') }} o JOIN {{ ref('entry_positions') }} t ON t.id = o.id
WHERE o.position > {{ pick('t.position', 'o.station') }}

-- table runs
-- One row for the first entry of each run. A run is a stretch of one origin's unsettled entries that a station ordered
-- in sequence and without omitting any. It `follows_gap` if the preceding entry is settled or has no position at that
-- station; otherwise the station ordered that entry later. A correct log has one run per origin, apart from the backlog
-- with which the log of a joining station begins.
SELECT station, slot, n, id, position, previous IS NULL AS follows_gap
FROM (
    SELECT k.station, x.slot, x.n, x.id,
        {{ pick('x.position', 'k.station') }} AS position, {{ pick('b.position', 'k.station') }} AS previous
    FROM {{ ref('entries') }} x LEFT JOIN {{ ref('entries') }} b ON b.id = x.id - 1
    CROSS JOIN {{ all_slots('k', 'station') }}
    WHERE {{ each('NOT coalesce(b.position# < x.position#, false)', ' OR ') }})
WHERE position IS NOT NULL AND (previous IS NULL OR previous > position)

-- table streams
-- One row for each origin that has unsettled entries in some log, with the range of their numbers and how many of them
-- are `known`. `lowest_own` is the first one in the origin's own log. From `first_late` on, they are within the margin
-- before midnight. wall# is the last time at which station # ordered one of them.
SELECT slot, min(n) AS lowest, max(n) AS highest, count(*) AS known, min(if(has_origin, n, NULL)) AS lowest_own,
    min(if(hlc >= {{ margin_start }}, n, NULL)) AS first_late, {{ each('max(wall#) AS wall#') }}
FROM {{ ref('entries') }}
GROUP BY slot

-- table long_beginnings if any('beginning_events')
-- One row for each station that has begun its log in pages, with the last position that these are known to cover. A
-- shorter beginning, and any beginning of a release up to 0.6.0, has the same time in all its events instead.
SELECT station, max(position) AS reach FROM {{ ref('beginning_events') }} GROUP BY station

-- table station_progress
-- One row for each station and origin, with the highest unsettled entry of that origin that the station has ordered.
-- The log of a station that joined begins with its backlog, which lacks the entries that nobody needed. That part does
-- not show how far the station had come, so it is left out, and `highest` may be null. A later segment of a station
-- that earlier nights know is no such beginning, although the settled entries leave holes in it too.
{% set is_initial = 'coalesce(position <= reach, placed_at = began)' if any('long_beginnings') else 'placed_at = began' %}
WITH beginnings AS (
    {% if floor %}
    SELECT station, min_by(wall, position) AS began FROM {{ ref('order_events') }}
    WHERE seg = 1 OR NOT {{ among('station', floor) }} GROUP BY station
    {% else %}
    SELECT station, min_by(placed_at, position) AS began FROM {{ ref('placements') }} GROUP BY station
    {% endif %}),
origins AS (
    SELECT station, slot, max(n) AS highest, max(if({{ is_initial }}, NULL, n)) AS highest_later,
        count(if({{ is_initial }}, 1, NULL)) AS initial, max(if({{ is_initial }}, position, NULL)) AS initial_end
    FROM {{ ref('placements') }} LEFT JOIN beginnings USING (station)
    {% if any('long_beginnings') %}LEFT JOIN {{ ref('long_beginnings') }} USING (station){% endif %}
    GROUP BY station, slot)
SELECT station, slot, if(max(initial_end) OVER whole > sum(initial) OVER whole, highest_later, highest) AS highest
FROM origins
WINDOW whole AS (PARTITION BY station)

-- table unordered
-- One row for each unsettled entry and each running station that has yet to order it. If a gap in the station's log may
-- hide the entry, there is a row only if the restatement after the gap shows that the station had not ordered it.
--
-- A station that is down or cut off may have ordered no unsettled entry of some origin. A station that has joined may
-- have omitted them instead, which its next restatement shows. If the origin has ended, only a restatement counts, so
-- that a station which writes none cannot keep the entries unsettled for ever. Such a row is not `is_certain`: it
-- delays the settling, but causes no finding.
WITH reports AS (
    SELECT k.station, {{ each('if(' ~ among('#', cuts) ~ ', NULL, 0) AS delivered#') }}
    FROM {{ all_slots('k', 'station') }}
    LEFT JOIN (SELECT DISTINCT station FROM {{ ref('station_progress') }}) p ON p.station = k.station
    WHERE p.station IS NOT NULL OR {{ among('k.station', floor) }}
    {% if restatements %}
    UNION ALL
    SELECT station, {{ each('delivered#') }} FROM {{ ref('restatements') }}
    {% endif %}),
progress AS (
    SELECT station, slot, highest, true AS is_certain FROM {{ ref('station_progress') }}
    UNION ALL
    SELECT r.station, k.slot, max({{ pick('r.delivered', 'k.slot') }}), false
    FROM reports r CROSS JOIN {{ all_slots('k') }}
    ANTI JOIN {{ ref('station_progress') }} p ON p.station = r.station AND p.slot = k.slot
    GROUP BY r.station, k.slot)
SELECT p.station, x.id, x.message, x.scope, x.hlc, x.repeats_settled, p.is_certain
FROM {{ ref('entries') }} x JOIN progress p ON p.slot = x.slot AND x.n > p.highest
WHERE x.is_within_cut AND NOT {{ among('p.station', cuts) }} AND (NOT {{ in_gap('p.station', 'x.sent_at') }}
    {% for r in repairs if r.station not in gaps_of_day and r.wall + margin >= gap_ends.get(r.station, NEVER) %}
    OR (p.station = {{ r.station }} AND x.n > {{ lookup('x.slot', r.ordered, 0) }})
    {% endfor %})
