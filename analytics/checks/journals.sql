-- Comparison of agent journals with the stations' claims.

-- check claim_not_given if any('journals')
-- says station {station} counts {message} as acknowledged by {host} at {place:place}, but the journal does not have it{remark}
SELECT client, station, id AS message, place, wall, if(is_after_journal, 'undecided', 'violation') AS severity,
    if(is_after_journal, ', which ends before', '') AS remark
FROM {{ ref('journal_claims') }}
WHERE acked AND message IS NOT NULL AND log IS NULL AND NOT (is_before_journal OR is_in_hole OR is_withheld)

-- check journal_hole if any('journals') and any('holes')
-- says the journal of {host} has a hole where its agent was killed: the stations' logs are used for {count} messages
SELECT 'info' AS severity, client, count(*) AS count, max(wall) AS wall
FROM {{ ref('journal_claims') }} WHERE is_in_hole
GROUP BY client

-- check given_not_claimed if any('journals')
-- says the journal of {host} has {count} messages that no station counts as acknowledged
SELECT 'info' AS severity, g.client, count(*) AS count, min_by(g.id, g.log) AS message, max_by(g.wall, g.log) AS wall
FROM {{ ref('journal_rows') }} g
ANTI JOIN {{ ref('journal_claims') }} c ON c.client = g.client AND c.message = g.message
GROUP BY g.client

-- check claim_order_differs if any('journals')
-- says {host} received {message} before {other} by its journal, and after it by its stations
-- A message that a later session repeats counts at its first delivery only.
WITH confirmed
    AS (SELECT * FROM {{ ref('journal_claims') }} WHERE acked AND NOT is_before_journal AND journal_epoch >= epoch)
SELECT c.client, c.id AS message, g.id AS other, c.place, c.wall
FROM {{ scan('confirmed', 'client', 'place', ties='log', max={'latest': 'log'}) }} c
JOIN {{ ref('journal_rows') }} g ON g.client = c.client AND g.log = c.latest
WHERE c.log < c.latest

-- check journal_facts_differ if any('journals')
-- says {host} received {message} as number {journaled} of its sender, the stations say {logged}
SELECT g.client, g.id AS message, x.wall, g.number AS journaled, x.number AS logged
FROM {{ ref('journal_rows') }} g JOIN {{ ref('known_entries') }} x ON x.id = g.id
WHERE g.message IS NOT NULL AND g.number <> x.number AND x.client IS NOT NULL

-- check taken_differs if any('journals')
-- says {host} had received {other_place:place} when it sent {message}; station {station} says {place:place}
SELECT x.client, x.slot AS station, x.id AS message, x.place, s.place AS other_place, x.wall
FROM {{ ref('journal_sends') }} s
JOIN {{ ref('entries') }} x ON x.client = s.client AND x.number = s.number AND x.is_sent
WHERE x.place < s.place

-- check skipped_early if any('skips')
-- says host {host} skipped {message} as expired at {place:place}, but {reason}
-- An agent goes by its station's clock, which may have stepped back since, so the host's own clock must agree. If
-- another station logged the acknowledgement, its clock may be behind by the margin.
WITH latest AS (
    SELECT k.client, k.id, k.place, k.wall,
        max(if(c.wall > 0, greatest(c.wall, k.wall) + if(a.client IS NULL, {{ margin }}, {{ SECOND }}), NULL)) AS skipped_by
    FROM {{ ref('skips') }} k
    LEFT JOIN {{ ref('claims') }} c ON c.client = k.client AND c.message = k.message AND c.acked
    LEFT JOIN {{ ref('acks') }} a ON a.client = c.client AND a.epoch = c.epoch AND a.station = c.station
        AND a.wall = c.wall
    GROUP BY k.client, k.id, k.place, k.wall)
SELECT k.client, k.id AS message, k.place, k.wall,
    if(x.id IS NULL, 'it has no lifetime', 'its lifetime had not ended') AS reason
FROM latest k LEFT JOIN {{ ref('deadlines') }} x ON x.id = k.id
WHERE x.id IS NULL OR k.skipped_by < x.expires
