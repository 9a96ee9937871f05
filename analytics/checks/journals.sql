-- Comparison of agent journals with the stations' claims.

-- check claim_not_given if any('journals')
-- says station {station} counts {message} as acknowledged by {host} at {place:place}, but the journal does not have it{remark}
SELECT client, station, id AS message, place, wall, if(is_after_journal, 'undecided', 'violation') AS severity,
    if(is_after_journal, ', which ends before', '') AS remark
FROM journal_claims
WHERE acked AND message IS NOT NULL AND log IS NULL AND NOT (is_before_journal OR is_in_hole OR is_withheld)

-- check journal_hole if any('journals') and any('holes')
-- says the journal of {host} has a hole where its agent was killed: the stations' logs are used for {count} messages
SELECT 'info' AS severity, client, count(*) AS count, max(wall) AS wall FROM journal_claims WHERE is_in_hole
GROUP BY client

-- check given_not_claimed if any('journals')
-- says the journal of {host} has {count} messages that no station counts as acknowledged
SELECT 'info' AS severity, g.client, count(*) AS count, min_by(g.id, g.log) AS message, max_by(g.wall, g.log) AS wall
FROM journal_rows g ANTI JOIN journal_claims c ON c.client = g.client AND c.message = g.message
GROUP BY g.client

-- check claim_order_differs if any('journals')
-- says {host} received {message} before {other} by its journal, and after it by its stations
-- A message that a later session repeats counts at its first delivery only.
WITH confirmed AS (SELECT * FROM journal_claims WHERE acked AND NOT is_before_journal AND journal_e >= e)
SELECT c.client, c.id AS message, g.id AS other, c.place, c.wall
FROM {{ scan('confirmed', 'client', 'place', ties='log', max={'latest': 'log'}) }} c
JOIN journal_rows g ON g.client = c.client AND g.log = c.latest
WHERE c.log < c.latest

-- check journal_facts_differ if any('journals')
-- says {host} received {message} as number {journaled} of its sender, the stations say {logged}
SELECT g.client, g.id AS message, x.wall, g.number AS journaled, x.number AS logged
FROM journal_rows g JOIN known_entries x ON x.id = g.id
WHERE g.message IS NOT NULL AND g.number <> x.number AND x.client IS NOT NULL

-- check taken_differs if any('journals')
-- says {host} had received {other_place:place} when it sent {message}; station {station} says {place:place}
SELECT x.client, x.slot AS station, x.id AS message, x.place, s.place AS other_place, x.wall
FROM journal_sends s JOIN entries x ON x.client = s.client AND x.number = s.number AND x.is_sent
WHERE x.place < s.place
