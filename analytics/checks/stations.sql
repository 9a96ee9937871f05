-- Checks of each station's order by itself, and of the stations' agreement on the facts.

-- check order_conflict if any('displaced')
-- says station {station} has two messages at position {place} of its order: {message} and {other}
SELECT station, holder AS message, id AS other, position AS place, wall FROM {{ ref('displaced') }} WHERE id <> holder

-- check facts_differ if any('testimonies')
-- says stations {station} and {other_station} disagree about message {message}: {differences}
SELECT station, other_station, message, wall, differences, count
FROM (
    SELECT *, count(*) OVER (PARTITION BY message) AS count,
        row_number() OVER (PARTITION BY message ORDER BY wall, turn) AS rank
    FROM (
        SELECT o.station, r.station AS other_station, o.id AS message, o.wall, o.turn, concat_ws(', '
            {% for fact in FACTS %},
                if(o.{{ fact }} <> r.{{ fact }}, concat('{{ fact }} ', o.{{ fact }}, ' and ', r.{{ fact }}), NULL)
            {% endfor %}) AS differences
        FROM {{ ref('testimonies') }} o JOIN {{ ref('testimonies') }} r ON r.id = o.id AND r.turn = 1)
    WHERE differences <> '')
WHERE rank = 1

-- check ordered_twice if any('repeats')
-- says station {station} ordered {message} again at {place}
SELECT station, id AS message, position AS place, wall FROM {{ ref('repeats') }}

-- table position_gaps if any('order_extents', 'has_gaps')
-- A station's log has no positions between `low` and `high`.
WITH present AS (
    SELECT station, lowest, highest FROM {{ ref('order_words') }} WHERE bit_count(bits) = 32
    UNION ALL
    SELECT station, 32 * word + bit, 32 * word + bit
    FROM (SELECT *, explode(sequence(0, 31)) AS bit FROM {{ ref('order_words') }} WHERE bit_count(bits) < 32)
    WHERE (shiftright(bits, CAST(bit AS INT)) & 1) = 1)
SELECT station, low, lowest AS high
FROM {{ scan('present', 'station', 'lowest', max={'low': 'highest'}, exclusive=true) }}
WHERE lowest > low + 1

-- check order_hole if any('runs', 'follows_gap AND n > ' ~ lookup('slot', floor, 1))
-- says station {station} ordered {other} at {place}, {previous:message} at {previous_position}, and nothing between
-- A station skipped entries although its log has all positions in between.
WITH neighbours AS (
    SELECT station, slot, n, id, position, wall,
        {{ id('slot', 'previous_n') }} AS previous
    FROM {{ scan(ref('orders'), 'station, slot', 'n', ties='position', max={'previous_n': 'n'}, exclusive=true) }}
    WHERE n > previous_n + 1)
SELECT x.station, x.previous + 1 AS message, x.id AS other, x.position AS place, x.wall, x.id - x.previous - 1 AS count,
    x.previous, {{ pick('t.position', 'x.station') }} AS previous_position
FROM neighbours x JOIN {{ ref('tallies') }} t ON t.id = x.previous
ANTI JOIN {{ ref('position_gaps') }} g ON g.station = x.station
    AND g.low >= least(x.position, {{ pick('t.position', 'x.station') }})
    AND g.high <= greatest(x.position, {{ pick('t.position', 'x.station') }})

-- check beyond_cut if cuts
-- says {message} was ordered, but the stream of station {station} was cut at {cut}
-- What only lost stations had ordered was lost with them, although their hosts may have received it.
SELECT slot AS station, id AS message, wall, {{ lookup('slot', cuts, NEVER) }} AS cut
FROM {{ ref('entries') }}
WHERE NOT is_within_cut
    AND (false {% for slot in slots if slot not in lost %}
        OR (position{{ slot }} > 0 AND slot <> {{ slot }}){% endfor %})

-- table disowned if any('entries', 'NOT has_origin')
-- Entries that are absent from their origin's log. That is a violation once the log continues for the grace period.
-- Just before midnight it is nothing: the origin orders an entry after its peers do, or its clock is ahead.
WITH reach AS (SELECT {{ each('max(wall#) AS wall#') }} FROM {{ ref('streams') }}),
graded AS (
    SELECT x.slot, x.id, x.wall,
        CASE
            WHEN {{ among('x.slot', lost) }} THEN 'info'
            WHEN {{ among('x.slot', gaps_of_day) }} THEN 'undecided'
            WHEN {{ in_gap('x.slot', 'x.sent_at') }} THEN NULL
            WHEN greatest(x.hlc, x.wall) >= {{ edge }} THEN NULL
            WHEN greatest(x.hlc, x.wall) + {{ grace }} < {{ pick('r.wall', 'x.slot') }} THEN 'violation'
            ELSE 'undecided'
        END AS severity
    FROM {{ ref('entries') }} x JOIN {{ ref('streams') }} t ON t.slot = x.slot CROSS JOIN reach r
    WHERE NOT x.has_origin
        AND coalesce(x.n > t.lowest_own, {{ among('x.slot', gaps_of_day) }}
            OR {{ pick('r.wall', 'x.slot') }} IS NOT NULL))
SELECT slot AS station, severity, min(id) AS message, min_by(wall, id) AS wall, count(*) AS count,
    if(count(*) > 1, concat(' and ', count(*) - 1, ' more'), '') AS more
FROM graded
WHERE severity IS NOT NULL
GROUP BY slot, severity

-- check invented if any('disowned')
-- says the log of station {station} lacks its message {message}{more}, which another station has ordered
SELECT * FROM {{ ref('disowned') }} WHERE severity = 'violation'

-- check origin_log_missing if any('disowned')
-- says the log of station {station} lacks its message {message}{more}, which another station has ordered
SELECT * FROM {{ ref('disowned') }} WHERE severity <> 'violation'

-- check messages_unknown
-- says no log has {count} of station {station}'s messages {n} to {highest}
SELECT 'undecided' AS severity, slot AS station, slot, lowest AS n, highest, highest - lowest + 1 - known AS count
FROM (
    SELECT t.slot, t.lowest, t.known, greatest(t.highest, b.claimed) AS highest
    FROM {{ ref('streams') }} t LEFT JOIN {{ ref('claimed_streams') }} b ON b.slot = t.slot
    {% if gap_ends %}
    ANTI JOIN {{ ref('unknown_entries') }} u ON u.slot = t.slot AND {{ weighed(0, 'u.slot') }} = 'earlier'
        AND (u.n <= {{ lookup('u.slot', last_unknown, 0) }} OR {{ among('u.slot', lost) }})
    {% endif %})
WHERE highest - lowest + 1 > known
