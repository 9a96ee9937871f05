-- Checks that each of a host's sequence numbers stands for exactly one message.

-- check sent_twice if any('sends', 'copies > 1 AND NOT is_resent')
-- says sequence number {number} of host {host} is {other} and {message}
SELECT x.client, x.number, x.id AS message, s.id AS other, x.wall
FROM {{ ref('sends') }} s
JOIN {{ ref('entries') }} x ON x.client = s.client AND x.number = s.number AND x.is_sent AND x.id <> s.id
WHERE NOT s.is_resent

-- check sent_twice if floor and any('entries', 'repeats_settled')
-- says station {station} delivered {message}, although an earlier night has settled number {number} of host {host}
-- Every station had ordered the settled entry before this day began, so it must suppress this one. The exception is
-- an entry from a gap, which a station that joins may be the first to log.
SELECT x.client, x.number, x.id AS message, min(p.station) AS station, min(p.placed_at) AS wall
FROM {{ ref('entries') }} x JOIN {{ ref('placements') }} p ON p.id = x.id
ANTI JOIN {{ ref('suppressed') }} d ON d.station = p.station AND d.id = p.id
WHERE x.repeats_settled AND x.wall >= {{ since }} AND p.placed_at >= {{ since }}
    AND (x.has_origin OR NOT {{ in_gap('x.slot', 'x.sent_at') }})
GROUP BY x.client, x.number, x.id

-- table clients_of_lost if lost
-- The clients that may have had a session at a lost station, even after it was declared lost.
SELECT client FROM {{ ref('logged_sessions') }} WHERE {{ among('station', lost) }}
UNION SELECT client FROM {{ ref('orphaned_sessions') }} WHERE former IS NULL

-- check send_lost if any('sends', 'number > previous + 1')
-- says host {host}: sequence number {previous} is {other} and {number} is {message}, but nothing is known of what is between
-- A lost station takes its last entries with it. That explains nothing that was sent later by a host whose sessions were
-- all at other stations.
SELECT s.client, s.number, s.previous, s.id AS message, b.id AS other, x.wall, s.number - s.previous - 1 AS count,
    CASE
        WHEN {{ 'true' if gaps_of_day else 'false' }} THEN 'undecided'
        {% if any('clients_of_lost') %}WHEN v.client IS NOT NULL THEN 'info'{% endif %}
        {% if lost %}
        WHEN y.wall <= (SELECT max(wall) FROM {{ ref('closed_events') }} WHERE heir = 0) THEN 'info'
        {% endif %}
        ELSE {{ weighed('y.sent_at', *last_unknown) }}
    END AS severity
FROM {{ ref('sends') }} s JOIN {{ ref('sends') }} b ON b.client = s.client AND b.number = s.previous
JOIN {{ ref('entries') }} x ON x.id = s.id
JOIN {{ ref('entries') }} y ON y.id = b.id
JOIN {{ ref('clients') }} c ON c.client = s.client
{% if any('clients_of_lost') %}LEFT JOIN {{ ref('clients_of_lost') }} v ON v.client = s.client{% endif %}
{% if any('unlogged_repeats') %}ANTI JOIN {{ ref('unlogged_repeats') }} r ON r.id = b.id{% endif %}
WHERE s.number > greatest(s.previous, c.settled_number) + 1

-- check send_lost if floor
-- says host {host}: nothing is known of sequence numbers {low} to {high}
-- They were sent after the settled one, so only a later gap or loss may have them.
SELECT
    CASE
        WHEN {{ 'true' if gaps_of_day else 'false' }} THEN 'undecided'
        {% if any('doubts') %}
        WHEN c.settled_at <= (SELECT max(horizon) FROM {{ ref('log_gaps') }} WHERE last_unknown > 0 AND first_segment <> 1)
            THEN 'undecided'
        {% endif %}
        {% if any('clients_of_lost') %}WHEN v.client IS NOT NULL THEN 'info'{% endif %}
        {% if lost %}
        WHEN c.settled_at <= (SELECT max(wall) + {{ margin }} FROM {{ ref('closed_events') }} WHERE heir = 0) THEN 'info'
        {% endif %}
        ELSE 'violation'
    END AS severity,
    s.client, s.id AS message, x.wall, c.settled_number + 1 AS low,
    s.number - 1 AS high, s.number - c.settled_number - 1 AS count
FROM {{ ref('sends') }} s JOIN {{ ref('clients') }} c ON c.client = s.client JOIN {{ ref('entries') }} x ON x.id = s.id
{% if any('clients_of_lost') %}LEFT JOIN {{ ref('clients_of_lost') }} v ON v.client = s.client{% endif %}
{% if repairs and last_unknown %}
ANTI JOIN {{ ref('restated_numbers') }} r ON r.client = s.client AND s.number <= r.highest + 1
{% endif %}
WHERE s.previous IS NULL AND s.number > c.settled_number + 1
