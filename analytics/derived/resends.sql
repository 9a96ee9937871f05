-- Messages with several log entries, because their sender resent them after a failover.
--
-- Stations may disagree on which entry is the first. Each delivers its own first entry and marks the others as
-- duplicates, and a vector that covers any entry covers the message.

-- view suppressed
-- One row for each station and each entry that it marked as a duplicate of a message that it had already ordered.
SELECT DISTINCT station, {{ id('slot', 'n') }} AS id FROM {{ ref('duplicate_events') }}

-- table aliases if any('duplicate_events') or any('resumed_events', 'alone <> 0')
-- One row for each entry of a message that was resent and correctly suppressed: its entries agree in kind, addressee,
-- size and count, and no station delivered more than one. `message` is the lowest of their ids, and `copies` counts
-- them. Other entries that share a sequence number are reported as `sent_twice`.
--
-- A refusal is a message of its own, because it reaches the sender even as a duplicate. So is an entry beyond the cut
-- of a lost station, which no other station has seen. A message `is_contested` if one station accepted it and another
-- refused it. It `is_delivered` unless every station has marked all these entries, which means that an earlier entry
-- is not among them.
WITH marks AS (SELECT id, {{ each('bool_or(station = #) AS marked#') }} FROM {{ ref('suppressed') }} GROUP BY id),
sent AS (
    SELECT f.*, m.id IS NOT NULL AS is_marked,
        {{ each('f.position# IS NOT NULL AND NOT coalesce(m.marked#, false) AS delivers#') }},
        f.kind IN ({{ Kind.REFUSED }}, {{ Kind.NOSUB }}) AS is_refused,
        f.size{% for part in ('f.slot', 'f.n') %}
            - CASE WHEN {{ part }} < 24 THEN 1 WHEN {{ part }} < 256 THEN 2 WHEN {{ part }} < 65536 THEN 3
                WHEN {{ part }} < 4294967296 THEN 5 ELSE 9 END{% endfor %} AS size_without_id,
        f.kind = {{ Kind.REFUSED }} OR f.n > {{ lookup('f.slot', cuts, NEVER) }} AS is_separate
    FROM {{ ref('facts') }} f LEFT JOIN marks m ON m.id = f.id
    WHERE {{ among('f.kind', SENT_KINDS) }}),
failed_over AS (SELECT DISTINCT host, incarnation FROM {{ ref('resumed_events') }} WHERE alone <> 0),
resent AS (
    SELECT host, incarnation, number, min(if(is_separate, NULL, id)) AS message,
        count(if(is_separate, NULL, 1)) AS copies, bool_or(is_refused) AND NOT bool_and(is_refused) AS is_contested,
        {{ each('bool_or(delivers#)', ' OR ') }} AS is_delivered
    FROM sent LEFT JOIN (SELECT *, true AS has_failed_over FROM failed_over) USING (host, incarnation)
    GROUP BY host, incarnation, number
    HAVING count(*) > 1 AND bool_or(is_marked OR has_failed_over IS NOT NULL)
        AND min(message_count) = max(message_count)
        {% for fact in ('kind', 'addressee') %}
        AND coalesce(min(if(is_refused, NULL, {{ fact }})) = max(if(is_refused, NULL, {{ fact }})), true)
        {% endfor %}
        AND coalesce(min(if(is_refused, NULL, size)) = max(if(is_refused, NULL, size))
            -- From 0.3.0 on, a station adds the time of acceptance: 11 bytes, or 10 after properties.
            OR max(if(is_refused, NULL, size_without_id)) - min(if(is_refused, NULL, size_without_id)) IN (0, 10, 11),
                true)
        AND {{ each('count(if(delivers#, 1, NULL)) <= 1', ' AND ') }})
SELECT c.id, if(c.is_separate, c.id, r.message) AS message, if(c.is_separate, 1, r.copies) AS copies,
    r.is_contested AND c.kind <> {{ Kind.REFUSED }} AS is_contested, r.is_delivered
FROM sent c JOIN resent r USING (host, incarnation, number)

-- view messages
-- One row for each message that is unsettled or carried in a backlog, with its first position at each station. The
-- entries of a resent message are merged into one row, and repetitions of a settled message are left out.
-- `first_wall` is the earliest time at which a log has it, and `sent_at` the earliest by any clock.
{% if any('aliases') %}
SELECT message, min(scope) AS scope, min(target) AS target, min(kind) AS kind, min(client) AS client,
    min(number) AS number, min(place) AS place, min(addressee) AS addressee, min(copies) AS copies, min(hlc) AS hlc,
    min(wall) AS wall, least({{ each('min(wall#)') }}, {{ NEVER }}) AS first_wall,
    least({{ each('min(wall#)') }}, min(sent_at)) AS sent_at, {{ each('min(position#) AS position#') }},
    bool_and(is_within_cut) AS is_within_cut, bool_or(is_contested) AS is_contested,
    bool_or(is_backlog) AS is_backlog, min(message_count) AS message_count
FROM {{ ref('known_entries') }}
WHERE NOT repeats_settled
GROUP BY message
{% else %}
SELECT message, scope, target, kind, client, number, place, addressee, copies, hlc, wall,
    least({{ each('wall#') }}, {{ NEVER }}) AS first_wall, least({{ each('wall#') }}, sent_at) AS sent_at,
    {{ each('position#') }}, is_within_cut, is_contested, is_backlog, message_count
FROM {{ ref('known_entries') }}
WHERE NOT repeats_settled
{% endif %}
