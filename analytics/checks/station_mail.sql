-- Checks of station mail (docs/internals/causal-unicast.md): no invention, duplicate or loss, causal order, and
-- consistent numbers and headers.
--
-- A header's vector is not trusted: it must equal what its sender had received. If that holds everywhere, the vector is
-- the mail's past, and whatever it counts for a station must have arrived there before.

-- table posts if any('posted_events')
-- Rows that the last night carried replace those that are read again. It carries a settled post with addressee 0.
SELECT p.station AS slot, p.number AS n, {{ id('p.station', 'p.number') }} AS id, p.addressee, p.after, p.size,
    p.vector,
    p.wall, p.seg, p.off, f.log + p.off AS log, p.seg = 0 AS is_carried
FROM {{ ref('posted_events') }} p
JOIN {{ ref('files') }} f ON f.file = p.file
LEFT JOIN (SELECT station, max(number) AS number FROM {{ ref('posted_events') }} WHERE seg = 0 GROUP BY station) c
    ON c.station = p.station
WHERE p.seg = 0 OR p.number > coalesce(c.number, -1)

-- view first_posts
SELECT id, min(log) AS log, min_by(addressee, log) AS addressee FROM {{ ref('posts') }} GROUP BY id

-- table arrivals if any('arrived_events')
-- `post` is the log position of the mail's post, or null if no log has it.
SELECT a.station, a.position, a.slot, a.number AS n, {{ id('a.slot', 'a.number') }} AS id, a.wall, a.seg, a.off,
    f.log + a.off AS log, a.seg = 0 AS is_carried, p.log AS post, p.addressee
FROM {{ ref('arrived_events') }} a
JOIN {{ ref('files') }} f ON f.file = a.file
LEFT JOIN (SELECT station, max(position) AS position FROM {{ ref('arrived_events') }} WHERE seg = 0 GROUP BY station) c
    ON c.station = a.station
LEFT JOIN {{ ref('first_posts') }} p ON p.id = {{ id('a.slot', 'a.number') }} AND p.addressee <> 0
WHERE a.seg = 0 OR a.position > coalesce(c.position, -1)

-- table mail_origins
-- Every station that mail mentions: its numbers in the logs, the last one that is settled, and how far its log reaches.
SELECT slot, coalesce(min(n), 0) AS lowest, coalesce(max(n), 0) AS highest,
    coalesce(max(if(is_carried, n, NULL)), 0) AS settled,
    coalesce(max(if(is_carried, wall, NULL)), 0) AS settled_at, {{ lookup('slot', reach, 0) }} AS reach
FROM (
    SELECT slot, n, wall, is_carried FROM {{ ref('posts') }}
    UNION ALL SELECT addressee, NULL, NULL, NULL FROM {{ ref('posts') }}
    UNION ALL SELECT slot, NULL, NULL, NULL FROM {{ ref('arrivals') }}
    UNION ALL SELECT pair_slot, NULL, NULL, NULL FROM {{ pairs(ref('posts'), 'vector') }})
GROUP BY slot

-- table mail_headers
-- The header of each post, one row per origin. The sender's own component is the number before the mail's.
WITH changed AS (
    SELECT slot, n, log, origin, max(value) AS value
    FROM (
        SELECT slot, n, log, pair_slot AS origin, pair_value AS value FROM {{ pairs(ref('posts'), 'vector') }}
        UNION ALL
        SELECT p.slot, p.n, p.log, o.slot, 0 FROM {{ ref('posts') }} p CROSS JOIN {{ ref('mail_origins') }} o)
    GROUP BY slot, n, log, origin)
SELECT log AS post, origin, if(origin = slot, n - 1, highest) AS value
FROM {{ scan('changed', 'slot, origin', 'n', ties='log', max={'highest': 'value'}) }}

-- table mail_fates if any('posts')
-- Each post with its first arrival, and the first arrival at its addressee that has it in its past.
WITH merged AS (
    SELECT a.station, h.origin, h.value, a.position, CAST(NULL AS BIGINT) AS post
    FROM {{ ref('arrivals') }} a JOIN {{ ref('mail_headers') }} h ON h.post = a.post
    UNION ALL
    SELECT addressee, slot, n, NULL, log FROM {{ ref('posts') }}),
successors AS (
    SELECT post, successor
    FROM {{ scan('merged', 'station, origin', 'value', ties='post IS NOT NULL',
                 min={'successor': 'position'}, backward=true) }}
    WHERE post IS NOT NULL),
arrived AS (
    SELECT id, min(position) AS position, min_by(wall, position) AS wall
    FROM {{ ref('arrivals') }} WHERE station = addressee
    GROUP BY id),
fates AS (
    SELECT p.*, a.position AS arrived_at, a.wall AS arrival_wall,
        if(s.successor < coalesce(a.position, {{ NEVER }}), s.successor, NULL) AS overtaken_at,
        {{ among('p.slot', ended) }} OR {{ among('p.addressee', ended) }} AS is_excused
    FROM {{ ref('posts') }} p JOIN successors s ON s.post = p.log LEFT JOIN arrived a ON a.id = p.id)
SELECT *, arrived_at IS NULL AND overtaken_at IS NULL AND addressee <> 0 AND NOT is_excused AS is_in_flight FROM fates

-- check mail_numbers if any('posts') or any('arrivals')
-- says station {station} has {what} {number} of station mail next to {previous} in its log
WITH numbered AS (
    SELECT slot AS station, 'number' AS what, n AS number, log, wall, is_carried FROM {{ ref('posts') }}
    UNION ALL
    SELECT station, 'inbox position', position, log, wall, is_carried FROM {{ ref('arrivals') }})
SELECT {{ weighed('previous_wall', 'station') }} AS severity, station, what, number, previous, wall,
    if(what = 'number', 0, number) AS place
FROM {{ scan('numbered', 'station, what', 'number', ties='log',
             max={'previous': 'number', 'previous_log': 'log', 'previous_wall': 'wall'}, exclusive=true) }}
WHERE NOT is_carried AND (number <> previous + 1 OR log < previous_log)

-- check mail_invented if any('arrivals')
-- says mail {message} arrived at station {station}, and station {slot} {reason}
-- Mail that its sender's log lacks is undecided until that log continues with a higher number or for the grace period.
SELECT if(is_certain, {{ weighed('posted_after', 'slot') }}, {{ weighed('posted_after', 'slot', otherwise='undecided') }})
        AS severity,
    station, id AS message, position AS place, wall,
    if(post IS NULL, 'has not logged it', concat('had posted it to station ', addressee)) AS reason
FROM (
    SELECT a.*, a.post IS NOT NULL OR a.n < o.highest OR a.wall + {{ grace }} < o.reach AS is_certain,
        if(a.post IS NULL, greatest(o.settled_at, a.wall - {{ grace }}), a.wall) AS posted_after
    FROM {{ ref('arrivals') }} a JOIN {{ ref('mail_origins') }} o ON o.slot = a.slot
    WHERE a.addressee <> a.station
        OR (a.post IS NULL AND a.n > greatest(o.lowest, o.settled) AND o.reach > 0 AND NOT {{ among('a.slot', lost) }}))
WHERE is_certain OR wall <= {{ edge }}

-- check mail_twice if any('arrivals')
-- says mail {message} arrived at station {station} again{remark}
-- Mail that was posted in a gap may arrive at any later time.
SELECT if(a.turn = 1 AND {{ among('a.slot', gap_ends) }}, 'undecided', {{ weighed(NEVER, 'a.station', 'a.slot') }})
        AS severity,
    a.station, a.id AS message, a.position AS place, a.wall,
    if(a.turn > 1, '', ': an earlier night has seen it settled') AS remark
FROM (SELECT *, row_number() OVER (PARTITION BY station, id ORDER BY position, log) AS turn
    FROM {{ ref('arrivals') }}) a
JOIN {{ ref('mail_origins') }} o ON o.slot = a.slot
WHERE NOT a.is_carried AND (a.turn > 1 OR (
    a.post IS NULL AND a.n <= o.settled AND NOT {{ among('a.slot', ended) }} AND NOT {{ among('a.station', ended) }}))

-- table overtaken_mail if any('mail_fates', 'overtaken_at IS NOT NULL')
SELECT {{ weighed('p.wall', 'p.addressee', 'p.slot') }} AS severity,
    p.addressee AS station, p.id AS message, a.id AS other,
    p.arrived_at AS place, p.overtaken_at AS other_place, coalesce(p.arrival_wall, a.wall) AS wall, p.is_excused
FROM {{ ref('mail_fates') }} p JOIN {{ ref('arrivals') }} a ON a.station = p.addressee AND a.position = p.overtaken_at

-- check mail_causal if any('overtaken_mail')
-- says station {station} received mail {other} at {other_place}, which has mail {message} in its past; that came at {place}
SELECT * FROM {{ ref('overtaken_mail') }} WHERE place IS NOT NULL

-- check mail_lost if any('overtaken_mail')
-- says station {station} received mail {other} at {other_place}, which has mail {message} in its past; that never came
SELECT * FROM {{ ref('overtaken_mail') }} WHERE place IS NULL AND NOT is_excused

-- check mail_waiting if any('mail_fates', 'is_in_flight')
-- says mail {message} to station {station} has not arrived there
-- Mail may wait for a full inbox, so it is only undecided, once both logs continue for the grace period.
SELECT if(is_overdue, {{ weighed('wall', 'addressee', otherwise='undecided') }}, 'info') AS severity,
    addressee AS station, id AS message, wall
FROM (
    SELECT *, wall + {{ grace }} < least({{ lookup('slot', reach, 0) }}, {{ lookup('addressee', reach, 0) }})
        AS is_overdue
    FROM {{ ref('mail_fates') }} WHERE is_in_flight)
WHERE is_overdue OR {{ until }} = 0

-- check mail_header if any('posts') and any('arrivals')
-- says the header of mail {message} counts {value} mails of station {origin}, and its sender had {had} in its past
-- A header can be shown to count too much only if every log is complete from its first mail on. Headers are logged
-- as changes, so after a gap a component is unknown until it changes again.
{% set is_complete = not gap_ends
    and not any('mail_origins', 'lowest > 1 OR settled > 0')
    and not any('arrivals', 'is_carried OR post IS NULL')
    and not any('inboxes', 'lowest <> 1') %}
WITH merged AS (
    SELECT a.station, h.origin, a.position, h.value AS received, CAST(NULL AS BIGINT) AS post
    FROM {{ ref('arrivals') }} a JOIN {{ ref('mail_headers') }} h ON h.post = a.post
    UNION ALL
    SELECT station, slot, position, n, NULL FROM {{ ref('arrivals') }}
    UNION ALL
    SELECT p.slot, o.slot, p.after, 0, p.log
    FROM {{ ref('posts') }} p CROSS JOIN {{ ref('mail_origins') }} o
    WHERE p.addressee <> p.slot AND o.slot <> p.slot AND NOT p.is_carried)
SELECT if({{ among('p.slot', gap_ends) }}, 'undecided', 'violation') AS severity,
    p.slot AS station, p.id AS message, p.wall, min(h.origin) AS origin,
    min_by(h.value, h.origin) AS value, min_by(m.had, h.origin) AS had
FROM {{ scan('merged', 'station, origin', 'position', ties='post IS NOT NULL', max={'had': 'received'}) }} m
JOIN {{ ref('mail_headers') }} h ON h.post = m.post AND h.origin = m.origin
JOIN {{ ref('posts') }} p ON p.log = m.post
JOIN {{ ref('mail_origins') }} o ON o.slot = p.slot AND (o.lowest = 1 OR o.settled > 0)
SEMI JOIN {{ ref('inboxes') }} i ON i.station = p.slot
WHERE h.value {{ '<>' if is_complete else '<' }} m.had
GROUP BY p.slot, p.id, p.log, p.wall

-- view inboxes
SELECT station, min(position) AS lowest, max(position) AS highest FROM {{ ref('arrivals') }} GROUP BY station
