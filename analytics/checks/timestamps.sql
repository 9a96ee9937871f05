-- Checks that the clock and the vector timestamp of each message exceed everything that its sender had received.

-- table understated_entries
-- One row for each entry whose hybrid clock or vector timestamp is behind what its sender knew. prior# is the highest
-- entry of origin # that the sender had received before it sent, and `clock` is the highest clock that it had received
-- or sent. A pack takes one value of the clock per message, and `hlc` is the first of them.
WITH fresh AS (
    SELECT client, number, hlc
        {% for slot in slots %},
        {{ 'within' if slot in cuts else 'received' }}{{ slot }} AS within{{ slot }}{% endfor %}
    FROM {{ ref('causes') }})
SELECT x.id, x.slot, x.n, x.client, x.number, x.hlc - x.message_count + 1 AS hlc, x.wall, x.has_origin, x.is_within_cut,
    p.clock, {{ each('p.prior#, t.stamp#') }}
FROM {{ scan('fresh', 'client', 'number', max=dict(vector('prior#', 'within#'), clock='hlc')) }} p
JOIN {{ ref('entries') }} x ON x.client = p.client AND x.number = p.number AND x.is_sent
JOIN {{ ref('stamps') }} t ON t.id = x.id
WHERE x.hlc - x.message_count < p.clock OR {{ each('t.stamp# < p.prior#', ' OR ') }}

-- check clock_not_extension if any('understated_entries', 'hlc <= clock')
-- says {message} of host {host} has clock {hlc}, but the host had {other} with clock {clock} before it sent at {place:place}
-- Finds a message whose hybrid clock does not exceed that of a message which its sender had received or sent before.
-- Example: bob receives ada's m1 with clock 500 and then sends m2, to which station 2 gives clock 490.
WITH known AS (SELECT client, hlc, id FROM {{ ref('ordered_deliveries') }} UNION ALL SELECT client, hlc, id
    FROM {{ ref('sends') }})
SELECT y.client, y.slot AS station, y.id AS message, min(x.id) AS other, s.place, y.wall, y.hlc, y.clock
FROM {{ ref('understated_entries') }} y
JOIN {{ ref('sends') }} s ON s.client = y.client AND s.number = y.number
JOIN known x ON x.client = y.client AND x.hlc = y.clock
WHERE y.hlc <= y.clock AND y.is_within_cut
GROUP BY y.client, y.slot, y.id, s.place, y.wall, y.hlc, y.clock

-- check stamp_understated if any('understated_entries')
-- says host {host} had {other} at {other_place:place} when it sent {message} at {place:place}, but its stamp says {stamped} of station {origin}
-- Finds a message whose vector timestamp does not cover an entry that its sender had received.
--
-- Timestamps are logged as changes, so a component is known only if the origin's log is unbroken since its start or
-- since the last change. A station that knows of another one's end leaves that component out, because every station has
-- the whole stream. An incomplete log may lack the event of such an end, and a station that joined later never logs it.
-- Example: bob receives entry 5 of station 1 and then sends m at station 2. The timestamp of m has 4 for station 1.
WITH understated AS (
    SELECT y.id, y.slot, y.n, y.client, y.number, y.wall, k.origin, {{ pick('y.stamp', 'k.origin') }} AS stamped,
        {{ pick('y.prior', 'k.origin') }} AS had, max(r.n) AS unbroken_from
    FROM {{ ref('understated_entries') }} y CROSS JOIN {{ all_slots('k', 'origin') }}
    JOIN {{ ref('runs') }} r ON r.station = y.slot AND r.slot = y.slot AND r.follows_gap AND r.n <= y.n
    WHERE y.has_origin AND {{ pick('y.stamp', 'k.origin') }} < {{ pick('y.prior', 'k.origin') }}
    GROUP BY ALL),
known AS (
    SELECT * FROM understated WHERE origin = slot OR unbroken_from = {{ lookup('slot', floor, 1) }}
    UNION
    SELECT y.* FROM understated y
    SEMI JOIN {{ ref('stamp_changes') }} c ON c.slot = y.slot AND c.entry = y.origin AND c.n BETWEEN y.unbroken_from
        AND y.n)
SELECT y.client, y.slot AS station, y.id AS message, x.id AS other, s.place, min(x.place) AS other_place, y.wall,
    y.stamped, y.origin,
    if({{ 'y.stamped = 0' if gaps_of_day else 'false' }}, 'undecided', {{ severity_of('min(x.hlc)', 'y.slot') }})
        AS severity
FROM known y
JOIN {{ ref('sends') }} s ON s.client = y.client AND s.number = y.number
JOIN {{ ref('ordered_deliveries') }} x ON x.client = y.client AND x.id = {{ id('y.origin', 'y.had') }}
LEFT JOIN (SELECT station, slot, min(wall) AS wall FROM {{ ref('closed_events') }} GROUP BY station, slot) c
    ON c.station = y.slot AND c.slot = y.origin
WHERE NOT {{ among('y.origin', cuts) }} OR y.wall < c.wall
GROUP BY y.client, y.slot, y.id, x.id, s.place, y.wall, y.stamped, y.origin
