-- A stride is the positions of a session between two of its acknowledgements or sends. All deliveries in it have the
-- same acknowledgement and precede the same send, so they look those up and need no sorting.

-- view stride_marks
-- Each session also has a mark before all positions.
SELECT client, epoch, cursor AS position, wall, CAST(NULL AS BIGINT) AS number FROM {{ ref('acks') }}
UNION ALL
SELECT client, {{ epoch_of('place') }}, {{ position_of('place') }}, NULL, number
FROM {{ ref('sends') }} WHERE place >= 0
UNION ALL
SELECT client, epoch, {{ -PLACE_ZERO }}, NULL, NULL FROM {{ ref('logged_sessions') }}
{% if any('journal_rows') %}
UNION ALL
SELECT DISTINCT client, {{ epoch_of('place') }}, {{ -PLACE_ZERO }}, NULL, NULL FROM {{ ref('journal_rows') }}
{% endif %}

-- table stride_grids
-- The buckets of each session's strides, and the client's first send in a later session.
SELECT client, epoch, lowest, highest, {{ bits_for('2 * (highest - lowest)', 'marks') }} AS bits,
    min(first_sent) OVER later AS later_sent
FROM (
    SELECT client, epoch, coalesce(min(if(position > 0, position, NULL)), 0) AS lowest,
        greatest(max(position), 0) AS highest,
        count(*) AS marks, min(number) AS first_sent
    FROM {{ ref('stride_marks') }} GROUP BY client, epoch)
WINDOW later AS (PARTITION BY client ORDER BY epoch DESC ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING)

-- table strides
-- The positions above `low` and up to `high`, once per bucket. Both `ack_wall` and `next_sent` may be null.
WITH bounded AS (
    SELECT client, epoch, position AS low, coalesce(next_position, {{ PLACE_ZERO }}) AS high, ack_wall, next_sent
    FROM {{ scan(ref('stride_marks'), 'client, epoch', 'position', backward=true, exclusive=true,
                 min={'next_position': 'position', 'ack_wall': 'wall', 'next_sent': 'number'}) }})
SELECT s.client, s.epoch, s.low, s.high, s.ack_wall, least(s.next_sent, g.later_sent) AS next_sent,
    explode(sequence({{ cell('s.low + 1', 'g') }}, {{ cell('s.high', 'g') }})) AS cell
FROM bounded s JOIN {{ ref('stride_grids') }} g ON g.client = s.client AND g.epoch = s.epoch
WHERE s.low < s.high
