-- Checks of station mail (docs/internals/causal-unicast.md): no invention, duplicate or loss, causal order, and
-- consistent numbers and headers.
--
-- A header's vector is not trusted: it must equal what its sender had received. If that holds everywhere, the vector is
-- the mail's past, and whatever it counts for a station must have arrived there before.

-- table posts if any('posted_events')
-- One row for each `posted` event, in which station `slot` accepted its mail number `n`. The rows that the previous
-- night carried replace the events that are read again. A carried post with the addressee 0 is settled, and only marks
-- how far that night came. `log` identifies the event, and sorts a station's events.
SELECT p.station AS slot, p.number AS n, {{ id('p.station', 'p.number') }} AS id, p.addressee, p.after, p.size,
    p.vector,
    p.wall, p.seg, p.off, f.log + p.off AS log, p.seg = 0 AS is_carried
FROM {{ ref('posted_events') }} p
JOIN {{ ref('files') }} f ON f.file = p.file
LEFT JOIN (SELECT station, max(number) AS number FROM {{ ref('posted_events') }} WHERE seg = 0 GROUP BY station) c
    ON c.station = p.station
WHERE p.seg = 0 OR p.number > coalesce(c.number, -1)

-- table arrivals if any('arrived_events')
-- One row for each `arrived` event, in which mail (`slot`, `n`) entered the inbox of `station` at `position`. The rows
-- that the previous night carried replace the events that are read again. `post` identifies the mail's first `posted`
-- event. It is null, like `addressee`, if no log has that event or the mail is settled.
SELECT a.station, a.position, a.slot, a.number AS n, {{ id('a.slot', 'a.number') }} AS id, a.wall, a.seg, a.off,
    f.log + a.off AS log, a.seg = 0 AS is_carried, p.log AS post, p.addressee
FROM {{ ref('arrived_events') }} a
JOIN {{ ref('files') }} f ON f.file = a.file
LEFT JOIN (SELECT station, max(position) AS position FROM {{ ref('arrived_events') }} WHERE seg = 0 GROUP BY station) c
    ON c.station = a.station
LEFT JOIN (SELECT id, min(log) AS log, min_by(addressee, log) AS addressee FROM {{ ref('posts') }} GROUP BY id) p
    ON p.id = {{ id('a.slot', 'a.number') }} AND p.addressee <> 0
WHERE a.seg = 0 OR a.position > coalesce(c.position, -1)

-- table mail_origins
-- One row for each station that sent mail, is an addressee, or occurs in a header. `lowest` and `highest` are the
-- numbers of its known posts, `settled` is the last number that the previous night handled, and `reach` is the time up
-- to which its log extends.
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
-- One row for each post and each station (`origin`), with the number of that station's mails that the header counts in
-- the post's past. Headers are logged as changes, so a running maximum restores them. The sender's own component is the
-- number before the mail's.
WITH changed AS (
    SELECT slot, n, log, origin, max(value) AS value
    FROM (
        SELECT slot, n, log, pair_slot AS origin, pair_value AS value FROM {{ pairs(ref('posts'), 'vector') }}
        UNION ALL
        SELECT p.slot, p.n, p.log, o.slot, 0 FROM {{ ref('posts') }} p CROSS JOIN {{ ref('mail_origins') }} o)
    GROUP BY slot, n, log, origin)
SELECT log AS post, origin, if(origin = slot, n - 1, highest) AS value
FROM {{ scan('changed', 'slot, origin', 'n', ties='log', max={'highest': 'value'}) }}

-- table mail_outcomes if any('posts')
-- One row for each post, with what became of it. `arrived_at` is its first position in its addressee's inbox.
-- `overtaken_at` is the first position there of mail that has it in its past, if that came first. It `is_excused` if
-- its sender or addressee was lost, and `is_in_flight` if it is unsettled and none of these applies.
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
outcomes AS (
    SELECT p.*, a.position AS arrived_at, a.wall AS arrival_wall,
        if(s.successor < coalesce(a.position, {{ NEVER }}), s.successor, NULL) AS overtaken_at,
        {{ among('p.slot', lost) }} OR {{ among('p.addressee', lost) }} AS is_excused
    FROM {{ ref('posts') }} p JOIN successors s ON s.post = p.log LEFT JOIN arrived a ON a.id = p.id)
SELECT *, arrived_at IS NULL AND overtaken_at IS NULL AND addressee <> 0 AND NOT is_excused AS is_in_flight
FROM outcomes

-- check mail_numbers if any('posts') or any('arrivals')
-- says station {station} has {what} {number} of station mail next to {previous} in its log
-- Finds mail numbers or inbox positions that skip, repeat or go back in a station's log.
-- Example: station 1 logs that it posted its mails 1, 2 and 4.
WITH numbered AS (
    SELECT slot AS station, 'number' AS what, n AS number, log, wall, is_carried FROM {{ ref('posts') }}
    UNION ALL
    SELECT station, 'inbox position', position, log, wall, is_carried FROM {{ ref('arrivals') }})
SELECT {{ severity_of('previous_wall', 'station') }} AS severity, station, what, number, previous, wall,
    if(what = 'number', 0, number) AS place
FROM {{ scan('numbered', 'station, what', 'number', ties='log',
             max={'previous': 'number', 'previous_log': 'log', 'previous_wall': 'wall'}, exclusive=true) }}
WHERE NOT is_carried AND (number <> previous + 1 OR log < previous_log)

-- check mail_invented if any('arrivals')
-- says mail {message} arrived at station {station}, and station {slot} {reason}
-- Finds mail that arrived although its sender did not post it, or posted it to another station. Mail that its sender's
-- log lacks is undecided until that log continues with a higher number or for the grace period.
-- Example: station 1 posts its mail 3 to itself, and that mail arrives at station 2.
SELECT if(is_certain, {{ severity_of('posted_after', 'slot') }},
    {{ severity_of('posted_after', 'slot', otherwise='undecided') }})
        AS severity,
    station, id AS message, position AS place, wall,
    if(post IS NULL, 'has not logged it', concat('had posted it to station ', addressee)) AS reason
FROM (
    SELECT a.*, a.post IS NOT NULL OR a.n < o.highest OR a.wall + {{ grace }} < o.reach AS is_certain,
        if(a.post IS NULL, greatest(o.settled_at, a.wall - {{ grace }}), a.wall) AS posted_after
    FROM {{ ref('arrivals') }} a JOIN {{ ref('mail_origins') }} o ON o.slot = a.slot
    WHERE a.addressee <> a.station
        OR (a.post IS NULL AND a.n > greatest(o.lowest, o.settled) AND o.reach > 0 AND NOT {{ among('a.slot', lost) }}))
WHERE is_certain OR wall <= {{ margin_start }}

-- check mail_twice if any('arrivals')
-- says mail {message} arrived at station {station} again{remark}
-- Finds mail that arrived at a station twice, or that arrived after an earlier night had settled it. The latter is
-- undecided if the sender's log has had a gap, because mail that was posted in a gap may arrive at any later time.
-- Example: mail 3 of station 1 enters the inbox of station 2 at position 5, and again at position 6.
SELECT if(a.turn = 1 AND {{ among('a.slot', gap_ends) }}, 'undecided', {{ severity_of(NEVER, 'a.station', 'a.slot') }})
        AS severity,
    a.station, a.id AS message, a.position AS place, a.wall,
    if(a.turn > 1, '', ': an earlier night has seen it settled') AS remark
FROM (SELECT *, row_number() OVER (PARTITION BY station, id ORDER BY position, log) AS turn
    FROM {{ ref('arrivals') }}) a
JOIN {{ ref('mail_origins') }} o ON o.slot = a.slot
WHERE NOT a.is_carried AND (a.turn > 1 OR (
    a.post IS NULL AND a.n <= o.settled AND NOT {{ among('a.slot', ended) }} AND NOT {{ among('a.station', ended) }}))

-- table overtaken_mail if any('mail_outcomes', 'overtaken_at IS NOT NULL')
-- One row for each mail (`message`) that was overtaken: mail that has it in its past (`other`) reached its addressee
-- first. `place` is its own position in that inbox, or null if it never arrived.
SELECT {{ severity_of('p.wall', 'p.addressee', 'p.slot') }} AS severity,
    p.addressee AS station, p.id AS message, a.id AS other,
    p.arrived_at AS place, p.overtaken_at AS other_place, coalesce(p.arrival_wall, a.wall) AS wall, p.is_excused
FROM {{ ref('mail_outcomes') }} p
JOIN {{ ref('arrivals') }} a ON a.station = p.addressee AND a.position = p.overtaken_at

-- check mail_causal if any('overtaken_mail')
-- says station {station} received mail {other} at {other_place}, which has mail {message} in its past; that came at {place}
-- Finds mail that arrived after mail which causally follows it.
-- Example: station 1 posts mails 1 and 2 to station 2, where mail 2 arrives before mail 1.
SELECT * FROM {{ ref('overtaken_mail') }} WHERE place IS NOT NULL

-- check mail_lost if any('overtaken_mail')
-- says station {station} received mail {other} at {other_place}, which has mail {message} in its past; that never came
-- Finds mail that never arrived, although mail which causally follows it has. Mail from or to a station that was lost
-- is exempt.
-- Example: station 1 posts mails 1 and 2 to station 2, where only mail 2 arrives.
SELECT * FROM {{ ref('overtaken_mail') }} WHERE place IS NULL AND NOT is_excused

-- check mail_waiting if any('mail_outcomes', 'is_in_flight')
-- says mail {message} to station {station} has not arrived there
-- Finds mail that has neither arrived nor been overtaken. Mail may wait for a full inbox, so this is never a violation.
-- It is undecided once both stations' logs continue for the grace period. Before that it is information, and only in a
-- run without an end time.
-- Example: station 1 posts mail to station 2 on Monday. Both logs reach Wednesday, and it has not arrived.
SELECT if(is_overdue, {{ severity_of('wall', 'addressee', otherwise='undecided') }}, 'info') AS severity,
    addressee AS station, id AS message, wall
FROM (
    SELECT *, wall + {{ grace }} < least({{ lookup('slot', reach, 0) }}, {{ lookup('addressee', reach, 0) }})
        AS is_overdue
    FROM {{ ref('mail_outcomes') }} WHERE is_in_flight)
WHERE is_overdue OR {{ until }} = 0

-- check mail_header if any('posts') and any('arrivals')
-- says the header of mail {message} counts {value} mails of station {origin}, and its sender had {had} in its past
-- Finds a header that differs from what its sender had in its past when it posted the mail.
--
-- A header can be shown to count too much only if every log is complete from its first mail on; otherwise only one that
-- counts too little is found. Headers are logged as changes, so after a gap a component is unknown until it changes
-- again, and the finding is undecided.
-- Example: station 2 receives mail 1 of station 1, and then posts mail whose header counts no mail of station 1.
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
-- One row for each station at which mail has arrived, with the lowest and highest known position of its inbox.
SELECT station, min(position) AS lowest, max(position) AS highest FROM {{ ref('arrivals') }} GROUP BY station
