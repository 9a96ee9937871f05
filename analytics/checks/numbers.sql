-- Checks that each of a host's sequence numbers stands for exactly one message.

-- check sent_twice if any('sends', 'copies > 1 AND NOT is_resent')
-- says sequence number {number} of host {host} is {other} and {message}
-- Finds two entries with the same sequence number of one client that are not a correctly suppressed resend.
-- Example: ada sends her number 4 to station 1, fails over and resends it to station 2. A station delivers both
-- entries.
SELECT x.client, x.number, x.id AS message, s.id AS other, x.wall
FROM {{ ref('sends') }} s
JOIN {{ ref('entries') }} x ON x.client = s.client AND x.number = s.number AND x.is_sent AND x.id <> s.id
WHERE NOT s.is_resent

-- table enclosed_sends if any('packs') and any('sends', 'first_number <= previous')
-- One row for each row of `sends` whose number lies inside a pack with a higher last number, and each such `pack`,
-- which begins at `first_number`.
SELECT s.client, s.number, s.id, p.id AS pack, p.first_number
FROM (
    SELECT *, explode(sequence(first_number, previous)) AS inside
    FROM {{ ref('sends') }} WHERE first_number <= previous) p
JOIN {{ ref('sends') }} s ON s.client = p.client AND s.number = p.inside

-- check sent_twice if any('enclosed_sends')
-- says sequence number {number} of host {host} is {other} and also in the pack {message}
-- Finds two entries of one client that have some of their sequence numbers in common. A resent pack has the same ones.
-- Example: ada sends her numbers 1 to 3 as a pack. Restored from a backup, she sends a pack with her numbers 2 to 5.
SELECT s.client, s.number, s.pack AS message, s.id AS other, x.wall
FROM {{ ref('enclosed_sends') }} s JOIN {{ ref('entries') }} x ON x.id = s.pack

-- check sent_twice if floor and any('packs')
-- says the pack {message} begins at number {number} of host {host}, which an earlier night has settled, and goes beyond
-- Finds a pack with both settled and new sequence numbers, which is no resend whether or not a station suppresses it.
-- Example: Monday's night settles ada's number 4. On Tuesday she sends a pack with her numbers 4 to 6.
SELECT s.client, s.first_number AS number, s.id AS message, x.wall
FROM {{ ref('sends') }} s JOIN {{ ref('clients') }} c ON c.client = s.client JOIN {{ ref('entries') }} x ON x.id = s.id
WHERE c.settled_number BETWEEN s.first_number AND s.number - 1

-- check sent_twice if floor and any('entries', 'has_old_number')
-- says station {station} delivered {message}, although an earlier night has settled number {number} of host {host}
-- Finds an entry that a station did not suppress, although an earlier night has settled its sequence number. Every
-- station had ordered the settled entry before this day began, so it must suppress the new one. The exception is an
-- entry from a gap, which a station that joins may be the first to log. The finding is undecided until the station has
-- restated after a gap of its own, because the night that gave up on its log did not wait for it to order anything.
-- Example: Monday's night settles ada's number 4. She resends it on Tuesday, and station 2 does not mark it as a
-- duplicate.
SELECT x.client, x.number, x.id AS message, min(p.station) AS station, min(p.placed_at) AS wall,
    if(bool_or(g.station IS NULL), 'violation', 'undecided') AS severity
FROM {{ ref('entries') }} x JOIN {{ ref('placements') }} p ON p.id = x.id
LEFT JOIN {{ ref('log_gaps') }} g ON g.station = p.station AND g.is_final AND x.sent_at <= g.restated
ANTI JOIN {{ ref('suppressed') }} d ON d.station = p.station AND d.id = p.id
WHERE x.has_old_number AND x.wall >= {{ since }} AND p.placed_at >= {{ since }}
    AND (x.has_origin OR NOT {{ in_gap('x.slot', 'x.sent_at') }})
GROUP BY x.client, x.number, x.id

-- table clients_of_lost if lost
-- One row for each client that may have had a session at a lost station, even after that was declared lost. Either a
-- log shows such a session, or one of the client's sessions has no logged predecessor.
SELECT client FROM {{ ref('logged_sessions') }} WHERE {{ among('station', lost) }}
UNION SELECT client FROM {{ ref('sessions_with_unknown_past') }} WHERE former IS NULL

-- view send_ranges
-- One row for each row of `sends`. The logs have all of the client's numbers from `first_number` up to that one.
{% if any('enclosed_sends') %}
SELECT s.client, s.number, s.id, s.previous, least(s.first_number, min(p.first_number)) AS first_number
FROM {{ ref('sends') }} s LEFT JOIN {{ ref('enclosed_sends') }} p ON p.id = s.id
GROUP BY s.client, s.number, s.id, s.previous, s.first_number
{% else %}
SELECT * FROM {{ ref('sends') }}
{% endif %}

-- check send_lost if any('sends', 'first_number > previous + 1')
-- says host {host}: sequence number {previous} is {other} and {number} is {message}, but nothing is known of what is between
-- Finds sequence numbers that are missing between two logged messages of one client. It is undecided if a gap in a log
-- may hide them.
--
-- A lost station takes its last entries with it, so it is only information if that can explain them, whatever a gap may
-- hide. A loss explains nothing that was sent later by a host whose sessions were all at other stations.
-- Example: the logs are complete and have ada's numbers 1, 2 and 4, but no station has logged her number 3.
SELECT s.client, s.first_number AS number, s.previous, s.id AS message, b.id AS other, x.wall,
    s.first_number - s.previous - 1 AS count,
    CASE
        {% if any('clients_of_lost') %}WHEN v.client IS NOT NULL THEN 'info'{% endif %}
        WHEN {{ 'true' if gaps_of_day else 'false' }} THEN 'undecided'
        {% if lost %}
        WHEN y.wall <= (SELECT max(wall) FROM {{ ref('closed_events') }} WHERE heir = 0) THEN 'info'
        {% endif %}
        ELSE {{ severity_of('y.sent_at', *last_unknown) }}
    END AS severity
FROM {{ ref('send_ranges') }} s JOIN {{ ref('sends') }} b ON b.client = s.client AND b.number = s.previous
JOIN {{ ref('entries') }} x ON x.id = s.id
JOIN {{ ref('entries') }} y ON y.id = b.id
JOIN {{ ref('clients') }} c ON c.client = s.client
{% if any('clients_of_lost') %}LEFT JOIN {{ ref('clients_of_lost') }} v ON v.client = s.client{% endif %}
{% if any('unlogged_repeats') %}ANTI JOIN {{ ref('unlogged_repeats') }} r ON r.id = b.id{% endif %}
WHERE s.first_number > greatest(s.previous, c.settled_number) + 1

-- check send_lost if floor
-- says host {host}: nothing is known of sequence numbers {low} to {high}
-- Finds sequence numbers that are missing between a client's last settled number and its first unsettled message. They
-- were sent after the settled one, so only a later gap or a later loss of a station can explain them.
-- Example: Monday's night settles ada's messages up to number 7, and her first message in Tuesday's logs has number 9.
SELECT
    CASE
        {% if any('clients_of_lost') %}WHEN v.client IS NOT NULL THEN 'info'{% endif %}
        WHEN {{ 'true' if gaps_of_day else 'false' }} THEN 'undecided'
        {% if any('doubts') %}
        WHEN c.settled_at <= (SELECT max(horizon) FROM {{ ref('log_gaps') }} WHERE last_unknown > 0 AND first_segment <> 1)
            THEN 'undecided'
        -- While entries from before the audit's start are unsettled, `settled_numbers` takes the lowest restated
        -- number.
        WHEN c.settled_at <= (
            SELECT max(horizon) FROM {{ ref('log_gaps') }} WHERE last_unknown >= {{ lookup('station', floor, 1) }})
            THEN 'undecided'
        {% endif %}
        {% if lost %}
        WHEN c.settled_at <= (SELECT max(wall) + {{ margin }} FROM {{ ref('closed_events') }} WHERE heir = 0) THEN 'info'
        {% endif %}
        ELSE 'violation'
    END AS severity,
    s.client, s.id AS message, x.wall, c.settled_number + 1 AS low,
    s.first_number - 1 AS high, s.first_number - c.settled_number - 1 AS count
FROM {{ ref('send_ranges') }} s JOIN {{ ref('clients') }} c ON c.client = s.client
JOIN {{ ref('entries') }} x ON x.id = s.id
{% if any('clients_of_lost') %}LEFT JOIN {{ ref('clients_of_lost') }} v ON v.client = s.client{% endif %}
{% if repairs and last_unknown %}
ANTI JOIN {{ ref('restated_numbers') }} r ON r.client = s.client AND s.first_number <= r.highest + 1
{% endif %}
{% if restatements and any('clients', 'settled_at = 0') %}
-- A settled number without a time is from a repair, and may be too low because that station lagged behind. A station
-- that restates the number just before this message has ordered the messages between, in the gap.
ANTI JOIN {{ ref('restated_hosts') }} h
    ON c.settled_at = 0 AND h.host = c.host AND h.incarnation = c.incarnation AND h.number = s.first_number - 1
{% endif %}
WHERE s.previous IS NULL AND s.first_number > c.settled_number + 1
