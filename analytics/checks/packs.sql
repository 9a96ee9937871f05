-- Checks that a journal has each message of a pack once and in order, however the pack is split over sessions.
--
-- All other checks take a pack as delivered once the journal has its last message (see derived/journals.sql).

-- table packed_messages if any('journals') and any('packs')
-- One row for each message of a pack in a journal, with the place that the journal states.
SELECT client, log, epoch, {{ place('epoch', 'cursor') }} AS place, id, message, host32, number, first_number,
    sent_at, wall
FROM {{ ref('journal_messages') }} WHERE is_packed

-- check duplicate if any('packed_messages')
-- says host {host} acknowledged number {number} in the pack {message} twice: at {other_place:place} and {place:place} (its journal)
-- Finds messages of a pack that a journal has more than once, unless the whole pack is reported as a duplicate.
-- Example: bob acknowledges the numbers 1 to 3 of ada's pack and restarts. His agent continues with number 3.
WITH repeated AS (
    SELECT client, message, number, min_by(id, log) AS first_id, max_by(id, log) AS id, min_by(place, log) AS other_place,
        max_by(place, log) AS place, max(wall) AS wall
    FROM {{ ref('packed_messages') }} GROUP BY client, message, number HAVING count(*) > 1)
SELECT r.client, min(r.number) AS number, count(*) AS count, min_by(r.id, r.number) AS message,
    {% for name in ('other_place', 'place', 'wall') %}min_by(r.{{ name }}, r.number) AS {{ name }}, {% endfor %}
    if(bool_and(r.id <> r.first_id) AND {{ 'true' if lost else 'false' }}, 'undecided', 'violation') AS severity
FROM repeated r
ANTI JOIN {{ ref('mismatched_messages') }} m ON m.client = r.client AND m.message = r.message AND m.acks > 1
GROUP BY r.client, r.message

-- table pack_jumps if any('packed_messages')
-- One row for each message of a pack that a journal has without the preceding number before it. It `is_swapped` if that
-- number comes later. An earlier part of the pack may have any id, even that of an entry which was lost with a station.
SELECT g.*, p.log IS NOT NULL AS is_swapped
FROM {{ ref('packed_messages') }} g
LEFT JOIN (SELECT client, host32, number, min(log) AS log FROM {{ ref('given_rows') }} GROUP BY client, host32, number) p
    ON p.client = g.client AND p.host32 = g.host32 AND p.number = g.number - 1
WHERE g.number > g.first_number AND coalesce(p.log > g.log, true)

-- check fifo_sender if any('pack_jumps')
-- says host {host} received number {number} in the pack {message} before number {previous}, at {place:place}
-- Finds two messages of one pack that a journal has in reverse order.
-- Example: ada's pack has her numbers 1 to 3, and bob's journal has them in the order 1, 3, 2.
SELECT client, id AS message, id AS other, min(number) AS number, min(number) - 1 AS previous, place,
    place AS other_place, min(wall) AS wall, count(*) AS count
FROM {{ ref('pack_jumps') }} WHERE is_swapped
GROUP BY client, id, place

-- check claim_not_given if any('pack_jumps')
-- says the journal of {host} has number {number} in the pack {message} at {place:place}, but lacks the {count} before it
-- Finds messages of a pack that a journal lacks although it has a later one of that pack.
--
-- They may have been given before the part of the journal that was read, or in a hole. The pack then continues with the
-- first row after that. It can continue later only in another session, and only if it had been sent by then.
-- Example: ada's pack has her numbers 1 to 3, and bob's journal has only 1 and 3.
WITH beginnings AS (
    SELECT g.client, min(g.log) AS log, min_by(g.wall, g.log) AS wall
    FROM {{ ref('given_rows') }} g
    JOIN (
        SELECT client, log FROM {{ ref('journal_holes') }}
        UNION ALL SELECT DISTINCT client, -1 FROM {{ ref('pack_jumps') }}) h
        ON h.client = g.client AND h.log < g.log - g.off
    GROUP BY g.client, h.log),
jumps AS (
    SELECT j.client, j.log, j.epoch, j.place, j.id, j.number, j.sent_at, j.wall, coalesce(max(p.log), -1) AS previous_log,
        j.number - coalesce(max(p.number) + 1, j.first_number) AS count
    FROM {{ ref('pack_jumps') }} j
    LEFT JOIN {{ ref('packed_messages') }} p ON p.client = j.client AND p.message = j.message AND p.number < j.number
    WHERE NOT j.is_swapped
    GROUP BY j.client, j.log, j.epoch, j.place, j.id, j.number, j.first_number, j.sent_at, j.wall)
SELECT j.client, j.id AS message, j.number, j.place, j.wall, j.count
FROM jumps j
ANTI JOIN beginnings b ON b.client = j.client AND b.log > j.previous_log
    AND (b.log = j.log OR (b.log < j.log AND j.epoch > 1 AND j.sent_at <= b.wall + {{ margin }}))
