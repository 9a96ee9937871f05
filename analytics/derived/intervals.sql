-- When each delivery was acknowledged, and which message its receiver sent next.
--
-- An interval is the range of a session's positions between two consecutive acknowledgements or sends. All deliveries
-- in it have the same acknowledgement and precede the same send, so they look those up by a join and need no sorting.
-- A session is one connection (`epoch`) of a `client`, which is one incarnation of a host.

-- view interval_bounds
-- One row for each boundary between intervals: an acknowledgement, with its time `wall`, or a send, with the message's
-- `number`. `position` is how far the client had come in the session. Each session also has a row with neither, before
-- all positions, at which its first interval begins, and one at the end of its final stretch.
SELECT client, epoch, cursor AS position, wall, CAST(NULL AS BIGINT) AS number, stretch_start FROM {{ ref('acks') }}
UNION ALL
SELECT client, {{ epoch_of('place') }}, {{ position_of('place') }}, NULL, number, NULL
FROM {{ ref('sends') }} WHERE place >= 0
UNION ALL
SELECT client, epoch, {{ -PLACE_ZERO }}, NULL, NULL, NULL FROM {{ ref('logged_sessions') }}
{% if any('final_stretches') %}
UNION ALL
SELECT client, epoch, high, NULL, NULL, low FROM {{ ref('final_stretches') }}
{% endif %}
{% if any('journal_rows') %}
UNION ALL
SELECT DISTINCT client, {{ epoch_of('place') }}, {{ -PLACE_ZERO }}, NULL, NULL, NULL FROM {{ ref('journal_rows') }}
{% endif %}

-- table interval_grids
-- One row for each session. It divides the positions from `lowest` to `highest` into buckets of 2^`bits` positions,
-- about as wide as an interval is long, so that deliveries and intervals can be joined on equal bucket numbers.
-- `later_sent` is the number of the client's first message in a later session, or null.
SELECT client, epoch, lowest, highest, {{ bits_for('2 * (highest - lowest)', 'marks') }} AS bits,
    min(first_sent) OVER later AS later_sent
FROM (
    SELECT client, epoch, coalesce(min(if(position > 0, position, NULL)), 0) AS lowest,
        greatest(max(position), 0) AS highest,
        count(*) AS marks, min(number) AS first_sent
    FROM {{ ref('interval_bounds') }} GROUP BY client, epoch)
WINDOW later AS (PARTITION BY client ORDER BY epoch DESC ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING)

-- table intervals
-- One row for each interval and each bucket (`cell`) of `interval_grids` that it overlaps. The interval has the
-- positions above `low`, up to and including `high`. `ack_wall` is the time of the first acknowledgement that covers
-- them, and `next_sent` the number of the next message that the client sent. Either is null if there was none.
-- `stretch_start` and `stretch_end` are the bounds of the first of `stretches` that ends at or after `high`.
WITH bounded AS (
    SELECT client, epoch, position AS low, coalesce(next_position, {{ PLACE_ZERO }}) AS high, ack_wall, next_sent,
        next_start, next_end
    FROM {{ scan(ref('interval_bounds'), 'client, epoch', 'position', backward=true, exclusive=true,
                 min={'next_position': 'position', 'ack_wall': 'wall', 'next_sent': 'number',
                      'next_start': 'stretch_start', 'next_end': 'if(stretch_start IS NULL, NULL, position)'}) }})
SELECT s.client, s.epoch, s.low, s.high, s.ack_wall, least(s.next_sent, g.later_sent) AS next_sent,
    s.next_start AS stretch_start, s.next_end AS stretch_end,
    explode(sequence({{ cell('s.low + 1', 'g') }}, {{ cell('s.high', 'g') }})) AS cell
FROM bounded s JOIN {{ ref('interval_grids') }} g ON g.client = s.client AND g.epoch = s.epoch
WHERE s.low < s.high
