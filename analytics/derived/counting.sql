-- The messages and deliveries that belong to a night, in its figures and in the warehouse.
--
-- Nights overlap, and a clock can step across midnight, so a time does not tell whether a row is new. Each night
-- records how far it came in every origin's entries and in every session, and the next one continues there.

-- view counted_messages
-- One row for each message that is new in this night. A resent message is new only if all its entries are.
SELECT message, kind, first_wall, message_count
FROM {{ ref('messages') }}
{% if any('aliases') %}
ANTI JOIN (
    SELECT message FROM {{ ref('aliases') }}
    WHERE {{ n_of('id') }} <= {{ lookup(slot_of('id'), counted_entries, 0) }}) earlier USING (message)
{% endif %}
WHERE {{ n_of('message') }} > {{ lookup(slot_of('message'), counted_entries, 0) }}
    AND {{ among('kind', DELIVERED_KINDS) }} AND first_wall >= {{ counted_from }} AND first_wall < {{ NEVER }}

-- view marked_claims
-- One row for each claim, which says whether an earlier night has counted it.
{% if any('counted_sessions') %}
SELECT d.*, coalesce(d.position <= m.position, false) AS was_counted
FROM {{ ref('claims') }} d
LEFT JOIN (SELECT * FROM {{ ref('counted_sessions') }} JOIN {{ ref('clients') }} USING (host, incarnation)) m
    ON m.client = d.client AND m.epoch = d.epoch AND m.station = d.station
{% else %}
SELECT *, false AS was_counted FROM {{ ref('claims') }}
{% endif %}

-- view new_claims
-- One row for each claim that no earlier night has counted. If only a resume token reported a message and the agent
-- then restarts, that claim is no longer `acked`, and a later session delivers the message again. A claim that
-- is known not to have been sent has no row.
SELECT d.*
FROM {{ ref('marked_claims') }} d
{% if any('counted_sessions') and any('resumed_events') %}
ANTI JOIN (SELECT client, message FROM {{ ref('marked_claims') }} WHERE was_counted AND NOT acked) withdrawn
    ON withdrawn.client = d.client AND withdrawn.message = d.message
{% endif %}
{% if any('unsent_claims') %}
ANTI JOIN {{ ref('unsent_claims') }} u ON u.client = d.client AND u.place = d.place
{% endif %}
WHERE NOT d.was_counted AND (d.wall >= {{ counted_from }} OR NOT d.acked)

-- view counted_claims
-- One row for each claim that was acknowledged during the day. `offline` is the part of its latency that passed before
-- the session began. It is all of it if the acknowledgement came with a later connection: then it follows the session's
-- last `ack` event, or that event has the very time of a handoff or a new session. A journal shows whether a message
-- had expired. Without one, the time of the acknowledgement decides.
--
-- The row stands for `message_count` messages, which precede the last `later` ones of their pack. A pack that expired
-- while the application was reading it has one row for each of its two parts.
WITH comebacks AS (
    SELECT client, wall FROM {{ ref('logged_sessions') }} UNION SELECT client, wall FROM {{ ref('handoffs') }}),
heard_sessions AS (
    SELECT s.client, s.epoch, s.station, s.wall, s.last_wall - if(r.wall IS NULL, 0, 1) AS heard_until
    FROM {{ ref('logged_sessions') }} s LEFT JOIN comebacks r ON r.client = s.client AND r.wall = s.last_wall),
acknowledged AS (
    SELECT c.client, c.epoch, c.station, c.id, c.sent_at, c.wall, c.position, c.stretch_end, c.message_count AS whole,
        greatest(if(c.wall > s.heard_until, c.wall, least(s.wall, c.wall)) - c.sent_at, 0) AS offline,
    {% if any('deadlines') and any('journals') %}
        if(g.client IS NULL, if(c.wall >= x.expires, c.message_count, 0), least(coalesce(k.skipped, 0), c.message_count))
    {% elif any('deadlines') %}
        if(c.wall >= x.expires, c.message_count, 0)
    {% else %}
        0
    {% endif %} AS expired
    FROM {{ with_counts(ref('new_claims'), 'id') }} c
    JOIN heard_sessions s ON s.client = c.client AND s.epoch = c.epoch AND s.station = c.station
    {% if any('deadlines') %}
    LEFT JOIN {{ ref('deadlines') }} x ON x.id = c.id
    {% if any('journals') %}
    LEFT JOIN (SELECT DISTINCT client, message FROM {{ ref('journal_rows') }} WHERE acked) g
        ON g.client = c.client AND g.message = c.message
    LEFT JOIN (SELECT client, message, max(skipped) AS skipped FROM {{ ref('expired_skips') }} GROUP BY client, message) k
        ON k.client = c.client AND k.message = c.message
    {% endif %}
    {% endif %}
    WHERE c.acked AND c.message IS NOT NULL)
{% if any('packs') and any('expired_skips') %}
SELECT *, if(is_expired, expired, whole - expired) AS message_count, if(is_expired, 0, expired) AS later
FROM acknowledged CROSS JOIN (VALUES (false), (true)) AS parts (is_expired)
WHERE if(is_expired, expired > 0, expired < whole)
{% else %}
SELECT *, expired > 0 AS is_expired, whole AS message_count, 0 AS later FROM acknowledged
{% endif %}

-- query last_entries
-- One row for each origin, with the last of its entries that this night has counted.
SELECT slot, highest FROM {{ ref('streams') }}

-- query counted_positions
-- One row for each session whose deliveries the next night can derive again, with the last position that is counted.
-- While a night is not settled, that is every session, also one whose log is missing.
SELECT host, incarnation, epoch, station, max(position) AS position
FROM (
    SELECT c.host, c.incarnation, d.epoch, d.station, d.position
    FROM {{ ref('marked_claims') }} d JOIN {{ ref('clients') }} c ON c.client = d.client
    {% if is_settled and any('next_backlog') %}
    LEFT JOIN {{ ref('next_backlog') }} b ON b.client = d.client AND b.id = d.id
    {% endif %}
    WHERE (d.acked OR d.was_counted) AND d.message IS NOT NULL
    {% if is_settled %}
        AND ({{ n_of('d.id') }} >= {{ lookup(slot_of('d.id'), settled, 0) }} {{ 'OR b.id IS NOT NULL' if any('next_backlog') }})
    {% else %}
    UNION ALL
    SELECT * FROM {{ ref('counted_sessions') }}
    {% endif %})
GROUP BY host, incarnation, epoch, station
ORDER BY host, incarnation, epoch, station
