-- Messages with a lifetime. A host acknowledges an expired message like any other, so it counts in all checks of loss
-- and order. It is only no delivery.

-- table deadlines if any('expiry_events') or any('carried_entries', 'expires IS NOT NULL')
-- One row for each logged or carried entry that has a lifetime, with the time at which it expires. A host may ask for
-- any lifetime, so the time is limited to what a timestamp can hold.
SELECT id, greatest(least(min(expires), {{ TIME_MAX }}), 0) AS expires
FROM (
    SELECT {{ id('slot', 'n') }} AS id, expires FROM {{ ref('expiry_events') }}
    {% if any('carried_entries') %}UNION ALL SELECT id, expires
    FROM {{ ref('carried_entries') }} WHERE expires IS NOT NULL{% endif %})
GROUP BY id

-- table expired_skips if any('skipped_events') and any('journals')
-- One row for each delivery in a journal that the agent skipped as expired. The agent acknowledged the message itself,
-- and the application never got it. Messages that no log has are left out. Of a pack, the agent skips the last
-- `skipped` messages.
SELECT g.client, g.place, g.id, g.message, g.wall, k.skipped
FROM {{ ref('journal_rows') }} g
JOIN (
    SELECT f.client, {{ id('s.slot', 's.n') }} AS id, count(*) AS skipped
    FROM {{ ref('skipped_events') }} s JOIN {{ ref('files') }} f ON f.file = s.file GROUP BY f.client, s.slot, s.n) k
    ON k.client = g.client AND k.id = g.id
WHERE g.message IS NOT NULL AND g.acked
