-- The messages and deliveries that belong to a night, in its figures and in the warehouse.
--
-- Nights overlap, and a clock can step across midnight, so a time does not tell whether a row is new. Each night
-- records how far it came in every origin's entries and in every session, and the next one continues there.

-- view counted_messages
-- A resent message is new only if all its entries are.
SELECT message, kind, first_wall
FROM {{ ref('messages') }}
{% if any('aliases') %}
ANTI JOIN (
    SELECT message FROM {{ ref('aliases') }}
    WHERE {{ n_of('id') }} <= {{ lookup(slot_of('id'), counted_entries, 0) }}) earlier USING (message)
{% endif %}
WHERE {{ n_of('message') }} > {{ lookup(slot_of('message'), counted_entries, 0) }}
    AND {{ among('kind', DELIVERED_KINDS) }} AND first_wall >= {{ counted_from }} AND first_wall < {{ NEVER }}

-- view marked_claims
{% if any('counted_sessions') %}
SELECT d.*, coalesce(d.position <= m.position, false) AS was_counted
FROM {{ ref('claims') }} d
LEFT JOIN (SELECT * FROM {{ ref('counted_sessions') }} JOIN {{ ref('clients') }} USING (host, incarnation)) m
    ON m.client = d.client AND m.epoch = d.epoch AND m.station = d.station
{% else %}
SELECT *, false AS was_counted FROM {{ ref('claims') }}
{% endif %}

-- view new_claims
-- The claims that no earlier night has counted. If only a resume token reported a message and the agent then restarts,
-- that claim is no longer `acked`, and a later session delivers the message again.
SELECT d.*
FROM {{ ref('marked_claims') }} d
{% if any('counted_sessions') and any('resumed_events') %}
ANTI JOIN (SELECT client, message FROM {{ ref('marked_claims') }} WHERE was_counted AND NOT acked) withdrawn
    ON withdrawn.client = d.client AND withdrawn.message = d.message
{% endif %}
WHERE NOT d.was_counted AND (d.wall >= {{ counted_from }} OR NOT d.acked)

-- view counted_claims
-- The claims that were acknowledged during the day. A journal shows whether a message had expired. Without one, the
-- time of the acknowledgement decides.
SELECT c.client, c.epoch, c.station, c.id, c.sent_at, c.wall,
{% if any('deadlines') and any('journals') %}
    if(g.client IS NULL, coalesce(c.wall >= x.expires, false), k.client IS NOT NULL)
{% elif any('deadlines') %}
    coalesce(c.wall >= x.expires, false)
{% else %}
    false
{% endif %} AS is_expired
FROM {{ ref('new_claims') }} c
{% if any('deadlines') %}
LEFT JOIN {{ ref('deadlines') }} x ON x.id = c.id
{% if any('journals') %}
LEFT JOIN (SELECT DISTINCT client, message FROM {{ ref('journal_rows') }}) g ON g.client = c.client
    AND g.message = c.message
LEFT JOIN (SELECT DISTINCT client, message FROM {{ ref('skips') }}) k ON k.client = c.client AND k.message = c.message
{% endif %}
{% endif %}
WHERE c.acked AND c.message IS NOT NULL

-- query last_entries
SELECT slot, highest FROM {{ ref('streams') }}

-- view passed_claims
SELECT c.host, c.incarnation, d.client, d.epoch, d.station, d.position, d.id
FROM {{ ref('marked_claims') }} d JOIN {{ ref('clients') }} c ON c.client = d.client
WHERE (d.acked OR d.was_counted) AND d.message IS NOT NULL

-- query all_positions
-- A session keeps its position also while its log is missing.
SELECT host, incarnation, epoch, station, max(position) AS position
FROM (
    SELECT host, incarnation, epoch, station, position FROM {{ ref('passed_claims') }}
    UNION ALL
    SELECT * FROM {{ ref('counted_sessions') }})
GROUP BY host, incarnation, epoch, station
ORDER BY host, incarnation, epoch, station

-- query unsettled_positions
SELECT d.host, d.incarnation, d.epoch, d.station, max(d.position) AS position
FROM {{ ref('passed_claims') }} d
{% if any('next_backlog') %}LEFT JOIN {{ ref('next_backlog') }} b ON b.client = d.client AND b.id = d.id{% endif %}
WHERE {{ n_of('d.id') }} >= {{ lookup(slot_of('d.id'), settled, 0) }}
    {% if any('next_backlog') %}OR b.id IS NOT NULL{% endif %}
GROUP BY d.host, d.incarnation, d.epoch, d.station
ORDER BY d.host, d.incarnation, d.epoch, d.station
