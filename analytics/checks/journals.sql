-- Comparison of agent journals with the stations' claims.

-- check claim_not_given if any('journals')
-- says station {station} counts {message} as acknowledged by {host} at {place:place}, but the journal does not have it{remark}
-- Finds a message that the stations count as acknowledged, but that the host's journal lacks without a valid reason. It
-- is undecided if the journal ends before that delivery, or if the body is lost and the host has yet to be notified.
-- Example: bob acknowledges ada's m1, m2 and m3 at station 1, and his journal has only m1 and m3.
SELECT client, station, id AS message, place, wall, message_count AS count,
    if(is_after_journal OR may_lack_body, 'undecided', 'violation') AS severity,
    if(is_after_journal, ', which ends before', '') AS remark
FROM {{ ref('journal_claims') }}
WHERE acked AND message IS NOT NULL AND log IS NULL AND NOT (is_before_journal OR is_in_hole OR is_withheld)

-- check duplicate if any('journals')
-- says host {host} acknowledged {message} {acks} times: at {other_place:place} ({first_station:source}) and {place:place} ({station:source}), although its journal does not show that
-- Finds a repeat that the stations' logs show and the host's journal does not. A journal is not signed, and an agent
-- drops some repeats, so it cannot acquit a station. After a loss, however, only the agent may recognise a resent copy.
-- Example: bob acknowledges ada's presence at station 1, and again at station 2. His agent passes it on only once.
SELECT c.client, max_by(c.id, c.place) AS message, count(*) AS acks, min(c.place) AS other_place, max(c.place) AS place,
    min_by(c.station, c.place) AS first_station, max_by(c.station, c.place) AS station, max_by(c.wall, c.place) AS wall,
    min(c.message_count) AS count
FROM {{ ref('journal_claims') }} c
ANTI JOIN {{ ref('mismatched_messages') }} m ON m.client = c.client AND m.message = c.message AND m.acks > 1
WHERE c.acked AND c.message IS NOT NULL
GROUP BY c.client, c.message{{ ', c.id' if lost }}
HAVING count(*) > 1

-- check journal_hole if any('journals') and any('journal_holes')
-- says the journal of {host} has a hole where its agent was killed: the stations' logs are used for {count} messages
-- Finds, as information, the deliveries for which the stations' logs stand in because a killed agent lost part of its
-- journal.
-- Example: bob's agent is killed before it has written m2 to the journal, which continues with m3 after the restart.
SELECT 'info' AS severity, client, {{ total() }} AS count, max(wall) AS wall
FROM {{ ref('journal_claims') }} WHERE is_in_hole
GROUP BY client

-- check given_not_claimed if any('journals')
-- says the journal of {host} has {count} messages that no station counts as acknowledged
-- Finds, as information, messages in a journal for which the stations' logs imply no delivery.
-- Example: bob's application acknowledges m, and his connection breaks before station 1 learns of that.
SELECT 'info' AS severity, g.client, {{ total() }} AS count, min_by(g.id, g.log) AS message, max_by(g.wall, g.log) AS wall
FROM {{ ref('journal_rows') }} g
ANTI JOIN {{ ref('journal_claims') }} c ON c.client = g.client AND c.message = g.message
GROUP BY g.client

-- check claim_order_differs if any('journals')
-- says {host} received {message} before {other} by its journal, and after it by its stations
-- Finds two messages that a journal has in one order and the stations' logs in the other. A message that a later
-- session repeats counts at its first delivery only. Nothing may come between the messages of a pack in one session.
-- Example: station 1 orders m1 before m2 and bob acknowledges both, but his journal has m2 before m1.
WITH confirmed
    AS (SELECT * FROM {{ ref('journal_claims') }} WHERE acked AND NOT is_before_journal AND journal_epoch >= epoch)
SELECT c.client, c.id AS message, g.id AS other, c.place, c.wall
FROM {{ scan('confirmed', 'client', 'place', ties='log', max={'latest': 'last_log'}, exclusive=true) }} c
JOIN {{ ref('journal_rows') }} g ON g.client = c.client AND g.last_log = c.latest
WHERE c.log < c.latest AND c.message <> g.message

-- check journal_facts_differ if any('journals')
-- says {host} received {message} as number {journaled} of its sender, the stations say {logged}
-- Finds a message whose sequence number in a journal differs from the one in the stations' logs.
-- Example: station 1 logs its entry 5 as ada's number 3, and bob's journal has that entry as number 4.
SELECT g.client, g.id AS message, x.wall, g.number AS journaled, x.number AS logged
FROM {{ ref('journal_rows') }} g JOIN {{ ref('known_entries') }} x ON x.id = g.id
WHERE g.message IS NOT NULL AND g.number NOT BETWEEN {{ first_number('x') }} AND x.number AND x.client IS NOT NULL

-- check taken_differs if any('journals')
-- says {host} had received {other_place:place} when it sent {message}; station {station} says {place:place}
-- Finds a message whose sender had received more, by its journal, than the station logged. The logs then understate the
-- message's causes.
-- Example: ada's journal says that she sent m after position 8, and station 1 logs that she sent it after position 5.
SELECT x.client, x.slot AS station, x.id AS message, x.place, s.place AS other_place, x.wall
FROM {{ ref('journal_sends') }} s
JOIN {{ ref('entries') }} x ON x.client = s.client AND x.number = s.number AND x.is_sent
WHERE x.place < s.place

-- check skipped_early if any('expired_skips')
-- says host {host} skipped {message} as expired at {place:place}, but {reason}
-- Finds a message that an agent skipped as expired although it had no lifetime, or its lifetime had not ended.
--
-- An agent goes by its station's clock, which may have stepped back since, so the skip must be early by the host's own
-- clock too. The tolerance is a second. If another station logged the acknowledgement, it is the margin, by which that
-- station's clock may be behind.
-- Example: ada's message m expires at 12:00. At 11:00, bob's agent skips m and station 1 logs the acknowledgement.
WITH latest AS (
    SELECT k.client, k.id, k.place, k.wall, k.skipped,
        max(if(c.wall > 0, greatest(c.wall, k.wall) + if(a.client IS NULL, {{ margin }}, {{ SECOND }}), NULL))
            AS skipped_by
    FROM {{ ref('expired_skips') }} k
    LEFT JOIN {{ ref('claims') }} c ON c.client = k.client AND c.message = k.message AND c.acked
    LEFT JOIN {{ ref('acks') }} a ON a.client = c.client AND a.epoch = c.epoch AND a.station = c.station
        AND a.wall = c.wall
    GROUP BY k.client, k.id, k.place, k.wall, k.skipped)
SELECT k.client, k.id AS message, k.place, k.wall, k.skipped AS count,
    if(x.id IS NULL, 'it has no lifetime', 'its lifetime had not ended') AS reason
FROM latest k LEFT JOIN {{ ref('deadlines') }} x ON x.id = k.id
WHERE x.id IS NULL OR k.skipped_by < x.expires

-- table clients_ahead if any('journal_rows')
-- One row for each client whose journal has a session or a position that the stations' logs do not reach, with the
-- first such delivery. Sessions before the client's first logged one do not count, because they may have been settled.
-- Nor do deliveries that happened during a gap of an earlier day.
SELECT g.client, min(g.place) AS place, min_by(g.wall, g.log) AS wall
FROM {{ ref('journal_rows') }} g
LEFT JOIN {{ ref('logged_sessions') }} s ON s.client = g.client AND s.epoch = g.epoch
LEFT JOIN {{ ref('order_ends') }} x ON x.station = s.station
LEFT JOIN (SELECT client, min(epoch) AS epoch FROM {{ ref('logged_sessions') }} GROUP BY client) oldest
    ON oldest.client = g.client
WHERE if(s.epoch IS NULL, g.epoch > coalesce(oldest.epoch, 0), g.cursor > coalesce(x.highest, 0))
    AND (g.wall >= {{ unaudited_from }} OR {{ severity_of('g.wall', *gap_ends) }} <> 'earlier')
GROUP BY g.client

-- check journal_ahead if any('clients_ahead')
-- says the journal of {host} continues at {place:place}, which the stations' logs do not reach
-- Finds a lack of evidence: a journal records deliveries beyond the end of the stations' logs. Just before midnight
-- this is only information, because the host's clock may merely be behind the station's.
-- Example: ada's journal has a delivery at position 9 of station 1, whose uploaded log ends at position 6.
SELECT if(wall >= {{ margin_start }}, 'info', 'undecided') AS severity, client, place, wall
FROM {{ ref('clients_ahead') }}
