-- Messages with a lifetime. A host acknowledges an expired message like any other, so it counts in all checks of loss
-- and order. It is only no delivery.

-- table deadlines if any('expiry_events') or any('carried_entries', 'expires IS NOT NULL')
-- A host may ask for any lifetime, so the time is limited to what a timestamp can hold.
SELECT id, greatest(least(min(expires), {{ TIME_MAX }}), 0) AS expires
FROM (
    SELECT {{ id('slot', 'n') }} AS id, expires FROM {{ ref('expiry_events') }}
    {% if any('carried_entries') %}UNION ALL SELECT id, expires
    FROM {{ ref('carried_entries') }} WHERE expires IS NOT NULL{% endif %})
GROUP BY id

-- table skips if any('skipped_events') and any('journals')
-- The messages that an agent has acknowledged in its application's place.
SELECT g.client, g.place, g.id, g.message, g.wall
FROM {{ ref('journal_rows') }} g
SEMI JOIN (SELECT f.client, {{ id('s.slot', 's.n') }} AS id
    FROM {{ ref('skipped_events') }} s JOIN {{ ref('files') }} f ON f.file = s.file) k
    ON k.client = g.client AND k.id = g.id
WHERE g.message IS NOT NULL

-- view counted_claims
-- The claims that were acknowledged during the day. A journal shows whether a message had expired. Without one, the
-- time of the acknowledgement decides.
SELECT c.client, c.station, c.id, c.sent_at, c.wall,
{% if any('deadlines') and any('journals') %}
    if(g.client IS NULL, coalesce(c.wall >= x.expires, false), {{ 'k.client IS NOT NULL' if any('skips') else 'false' }})
{% elif any('deadlines') %}
    coalesce(c.wall >= x.expires, false)
{% else %}
    false
{% endif %} AS is_expired
FROM {{ ref('claims') }} c
{% if any('deadlines') %}
LEFT JOIN {{ ref('deadlines') }} x ON x.id = c.id
{% if any('journals') %}
LEFT JOIN (SELECT DISTINCT client, message FROM {{ ref('journal_rows') }}) g ON g.client = c.client
    AND g.message = c.message
{% if any('skips') %}
LEFT JOIN (SELECT DISTINCT client, message FROM {{ ref('skips') }}) k ON k.client = c.client AND k.message = c.message
{% endif %}
{% endif %}
{% endif %}
WHERE c.acked AND c.message IS NOT NULL AND c.wall >= {{ [since, 1] | max }}
