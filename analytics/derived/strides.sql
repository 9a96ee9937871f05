-- A stride is the positions of a session between two of its acknowledgements or sends. All deliveries in it have the same
-- acknowledgement and precede the same send, so they look those up and need no sorting.

-- view stride_marks
-- Each session also has a mark before all positions.
SELECT client, e, c AS position, wall, CAST(NULL AS BIGINT) AS number FROM acks
UNION ALL
SELECT client, {{ e_of('place') }}, {{ position_of('place') }}, NULL, number FROM sends WHERE place >= 0
UNION ALL
SELECT client, e, {{ -PLACE_ZERO }}, NULL, NULL FROM logged_sessions
{% if any('journal_rows') %}
UNION ALL
SELECT DISTINCT client, {{ e_of('place') }}, {{ -PLACE_ZERO }}, NULL, NULL FROM journal_rows
{% endif %}

-- table stride_grids
-- The buckets of each session's strides, and the client's first send in a later session.
SELECT client, e, lowest, highest, {{ bits_for('2 * (highest - lowest)', 'marks') }} AS bits,
    min(first_sent) OVER later AS later_sent
FROM (
    SELECT client, e, coalesce(min(if(position > 0, position, NULL)), 0) AS lowest, greatest(max(position), 0) AS highest,
        count(*) AS marks, min(number) AS first_sent
    FROM stride_marks GROUP BY client, e)
WINDOW later AS (PARTITION BY client ORDER BY e DESC ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING)

-- table strides
-- The positions above `low` and up to `high`, once per bucket. Both `ack_wall` and `next_sent` may be null.
WITH bounded AS (
    SELECT client, e, position AS low, coalesce(next_position, {{ PLACE_ZERO }}) AS high, ack_wall, next_sent
    FROM {{ scan('stride_marks', 'client, e', 'position', backward=true, exclusive=true,
                 min={'next_position': 'position', 'ack_wall': 'wall', 'next_sent': 'number'}) }})
SELECT s.client, s.e, s.low, s.high, s.ack_wall, least(s.next_sent, g.later_sent) AS next_sent,
    explode(sequence({{ cell('s.low + 1', 'g') }}, {{ cell('s.high', 'g') }})) AS cell
FROM bounded s JOIN stride_grids g ON g.client = s.client AND g.e = s.e
WHERE s.low < s.high
