-- Checks of live messages (docs/internals/delta-causal.md), at stations and in journals.
--
-- A log may omit live events, so every finding rests on rows that are present. A live message is named (slot, stamp).

-- view live_rows
-- One row for each `live` event, in which station `slot` accepted a live message from a client. `log` sorts a station's
-- events in the order in which they were written.
SELECT l.station AS slot, l.stamp, c.client, l.host, l.epoch, l.number, l.kind, l.addressee, l.delta, l.deadline,
    l.horizon,
    l.past, l.floor, l.wall, l.seg, l.off, f.log + l.off AS log
FROM {{ ref('live_events') }} l JOIN {{ ref('clients') }} c USING (host, incarnation)
JOIN {{ ref('files') }} f ON f.file = l.file

-- view heard_rows
-- One row for each `heard` event in the journal of a known client, which records the delivery of a live message.
-- `remaining` is the time that was left until its deadline, and `after` is the number of the client's own last message.
SELECT f.client, f.log + h.off AS log, h.epoch, h.cursor, h.slot, h.stamp, h.after, h.remaining, h.wall, f.is_usable
FROM {{ ref('heard_events') }} h JOIN {{ ref('files') }} f ON f.file = h.file
WHERE f.client IS NOT NULL

-- table accepted if any('live_events')
-- One row for each live message whose acceptance is logged, from the first event that records it.
SELECT * FROM (SELECT *, row_number() OVER (PARTITION BY slot, stamp ORDER BY log) AS turn FROM {{ ref('live_rows') }})
WHERE turn = 1

-- table handed if any('handed_events')
-- One row for each delivery of a live message by a station to its hosts, after the entry at `position` of its order.
-- `sender`, `number`, `deadline` and `floor` are null if no log has the message's acceptance.
SELECT h.station, h.slot, h.stamp, h.position, h.reading, h.hosts, h.wall, h.seg, h.off, f.log + h.off AS log,
    a.client AS sender, a.number, a.deadline, a.floor
FROM {{ ref('handed_events') }} h JOIN {{ ref('files') }} f ON f.file = h.file
LEFT JOIN {{ ref('accepted') }} a ON a.slot = h.slot AND a.stamp = h.stamp

-- table heard if any('heard_events')
-- One row for each delivery of a live message in a usable journal. `client` and `host` are the receiver. The columns
-- from `sender` on are null if no log has the message's acceptance.
SELECT h.client, h.log, {{ place('h.epoch', 'h.cursor') }} AS place, h.slot, h.stamp, h.after, h.remaining, h.wall,
    listener.host,
    a.client AS sender, a.host AS sender_host, a.number, a.kind, a.addressee, a.floor
FROM {{ ref('heard_rows') }} h JOIN {{ ref('clients') }} listener ON listener.client = h.client
LEFT JOIN {{ ref('accepted') }} a ON a.slot = h.slot AND a.stamp = h.stamp
WHERE h.is_usable

-- check live_untold if any('untold_events')
-- says station {station} had more live messages than its log lists
-- Finds, as information, a station that only counted some live events instead of logging them. Those cannot be checked.
-- Example: station 1 has 1,500 live events in one second, logs 1,000 of them and counts the other 500.
SELECT 'info' AS severity, station, sum(taken + handed) AS count, max(wall) AS wall
FROM {{ ref('untold_events') }} GROUP BY station

-- check live_late if any('handed')
-- says station {station} delivered live message {message} {excess} us after its deadline, by its own clock
-- Finds a live message that a station delivered after its deadline, by the station's own clock.
-- Example: ada's live message has a deadline of 100 ms, and station 2 delivers it 150 ms after its timestamp.
SELECT station, slot, stamp AS n, position AS place, wall, reading - stamp - deadline AS excess
FROM {{ ref('handed') }} WHERE reading > stamp + deadline

-- check live_twice if any('handed') or any('heard')
-- says {receiver} received live message {message} again
-- Finds a live message that one station delivered more than once, or that a host's journal has more than once.
-- Example: bob receives ada's live message at station 1, moves to station 2 and receives it again.
WITH received AS (
    SELECT station, CAST(NULL AS BIGINT) AS client, slot, stamp, position AS place, wall, log FROM {{ ref('handed') }}
    UNION ALL
    SELECT 0, client, slot, stamp, place, wall, log FROM {{ ref('heard') }})
SELECT station, client, slot, stamp AS n, place, wall
FROM (SELECT *, row_number() OVER (PARTITION BY station, client, slot, stamp ORDER BY log) AS turn FROM received)
WHERE turn > 1

-- check live_early if any('handed')
-- says station {station} delivered live message {message} before it had ordered {other}, which comes before it
-- Finds a live message that a station delivered before it had ordered a durable entry in the message's `floor`. The
-- floor lists the log entries that precede the message. It counts only as far back as the station's log goes.
-- Example: ada receives bob's durable m and then sends a live message. Station 2 delivers that before it orders m.
WITH probes AS (
    SELECT station, log, pair_slot AS slot, least(pair_value, {{ lookup('pair_slot', cuts, NEVER) }}) - 1 AS had
    FROM {{ pairs('(SELECT station, log, floor FROM ' ~ ref('handed') ~ ')', 'floor') }})
SELECT {{ severity_of('coalesce(x.sent_at, h.wall)', 'h.station') }} AS severity, h.station, h.slot, h.stamp AS n,
    h.position AS place, h.wall, {{ id('b.slot', 'b.had + 1') }} AS other
FROM {{ first_beyond('probes', 'station, log, slot, had') }} b
JOIN {{ ref('handed') }} h ON h.log = b.log
LEFT JOIN {{ ref('entries') }} x
    ON x.id = {{ id('b.slot', 'b.had + 1') }} AND {{ pick('x.position', 'b.station') }} IS NULL
JOIN (SELECT station, slot, min(n) AS lowest FROM {{ ref('runs') }} GROUP BY station, slot) r ON r.station = b.station
    AND r.slot = b.slot
WHERE coalesce(b.position > h.position, true) AND b.had + 1 >= r.lowest

-- table live_neighbours if any('handed')
-- One row for each delivery of a live message by a station (`log`), with the positions between which it belongs in that
-- station's order. `earlier` is the last position of a durable message that the sender had sent before it. `later` is
-- the first position of a durable message that a host sent after it had sent or received the live one. A suppressed
-- duplicate is no delivery and does not count, even if the log lacks the message's first entry.
WITH probes AS (
    SELECT station, sender AS client, number, log, true AS is_sender FROM {{ ref('handed') }} WHERE sender IS NOT NULL
    UNION ALL
    SELECT h.station, j.client, j.after, h.log, false FROM {{ ref('handed') }} h
    JOIN {{ ref('heard') }} j ON j.slot = h.slot AND j.stamp = h.stamp),
merged AS (
    SELECT station, client, number, log, is_sender, CAST(NULL AS BIGINT) AS position FROM probes
    UNION ALL
    SELECT k.station, m.client, m.number, NULL, NULL, min({{ pick('m.position', 'k.station') }})
    FROM {{ ref('entries') }} m CROSS JOIN {{ all_slots('k', 'station') }}
    SEMI JOIN probes p ON p.client = m.client
    {% if any('duplicate_events') %}ANTI JOIN {{ ref('suppressed') }} d ON d.station = k.station
    AND d.id = m.id{% endif %}
    WHERE m.is_sent AND NOT m.has_old_number
    GROUP BY k.station, m.client, m.number)
SELECT log, max(earlier) AS earlier, min(later) AS later
FROM (
    SELECT log, earlier, CAST(NULL AS BIGINT) AS later
    FROM {{ scan('merged', 'station, client', 'number', ties='log IS NOT NULL', max={'earlier': 'position'}) }}
    WHERE is_sender
    UNION ALL
    SELECT log, NULL, later
    FROM {{ scan('merged', 'station, client', 'number', ties='log IS NULL', min={'later': 'position'}, backward=true) }}
    WHERE log IS NOT NULL)
GROUP BY log

-- check live_early if any('live_neighbours')
-- says station {station} delivered live message {message} before a message that its sender had sent before
-- Finds a live message that a station delivered before a durable message which the same host had sent earlier.
-- Example: ada sends the durable m and then a live message. Station 2 delivers the live one and then orders m.
SELECT h.station, h.slot, h.stamp AS n, h.position AS place, h.wall, o.id AS other, o.position AS other_place
FROM {{ ref('handed') }} h JOIN {{ ref('live_neighbours') }} b ON b.log = h.log
JOIN {{ ref('orders') }} o ON o.station = h.station AND o.position = b.earlier
WHERE b.earlier > h.position

-- check live_overtaken if any('live_neighbours')
-- says station {station} delivered live message {message} after a message that comes after it
-- Finds a live message that a station delivered after a durable message which causally follows it.
-- Example: ada sends a live message and then the durable m. Station 2 orders m and then delivers the live one.
SELECT h.station, h.slot, h.stamp AS n, h.position AS place, h.wall, o.id AS other, o.position AS other_place
FROM {{ ref('handed') }} h JOIN {{ ref('live_neighbours') }} b ON b.log = h.log
JOIN {{ ref('orders') }} o ON o.station = h.station AND o.position = b.later
WHERE b.later <= h.position

-- check live_late if any('heard')
-- says {host} received live message {message} after its deadline, at {place:place}
-- Finds a live message that a host received after its deadline, according to its journal.
-- Example: bob's journal records ada's live message with -5 ms left until the deadline.
SELECT client, slot, stamp AS n, place, wall FROM {{ ref('heard') }} WHERE remaining < 0

-- check live_not_meant if any('heard')
-- says {host} received live message {message} though it was not for it, at {place:place}
-- Finds a live message that was delivered to its own sender, or to a host other than its addressee.
-- Example: ada sends a live message to bob, and cid's journal records it.
SELECT client, slot, stamp AS n, place, wall
FROM {{ ref('heard') }} WHERE sender_host = host OR (kind = {{ Kind.MAIL }} AND addressee <> host)

-- view journaled_entries
-- One row for each client and each unsettled entry in its journal, with the place of the first delivery, and with the
-- entry's sender and sequence number.
SELECT g.client, min(g.place) AS place, x.slot, x.n, x.client AS sender, x.number
FROM {{ ref('journal_rows') }} g JOIN {{ ref('entries') }} x ON x.id = g.id
GROUP BY g.client, x.slot, x.n, x.client, x.number

-- check live_early if any('heard') and any('journal_rows')
-- says {host} received live message {message} before a message that comes before it, at {place:place}
-- Finds a live message that a host received before a durable entry in the message's `floor`, according to its journal.
-- Example: ada receives cid's durable m and then sends a live message. bob's journal has the live one before m.
WITH merged AS (
    SELECT client, pair_slot AS origin, place, log, pair_value AS needed, CAST(NULL AS BIGINT) AS given
    FROM {{ pairs(ref('heard'), 'floor') }}
    UNION ALL
    SELECT client, slot, place, NULL, NULL, n FROM {{ ref('journaled_entries') }})
SELECT h.client, h.slot, h.stamp AS n, h.place, h.wall
FROM {{ ref('heard') }} h
SEMI JOIN {{ scan('merged', 'client, origin', 'place', ties='log IS NULL', min={'later': 'given'}, backward=true) }} m
    ON m.log = h.log AND m.later <= m.needed

-- check live_overtaken if any('heard') and any('journal_rows')
-- says {host} received live message {message} after a message that its sender sent later, at {place:place}
-- Finds a live message that a host received after a durable message which the same sender sent later, according to the
-- receiver's journal.
-- Example: ada sends a live message and then the durable m. bob's journal has m before the live one.
WITH merged AS (
    SELECT client, sender, place, log, CAST(NULL AS BIGINT) AS given FROM {{ ref('heard') }} WHERE sender IS NOT NULL
    UNION ALL
    SELECT client, sender, place, NULL, number FROM {{ ref('journaled_entries') }} WHERE sender IS NOT NULL)
SELECT h.client, h.slot, h.stamp AS n, h.place, h.wall
FROM {{ ref('heard') }} h
JOIN {{ scan('merged', 'client, sender', 'place', ties='log IS NOT NULL', max={'highest': 'given'}) }} m
    ON m.log = h.log
WHERE m.highest > h.number

-- groups live_inversions if any('handed') or any('heard')
-- One row for each acceptance or delivery of a live message, in each `part` of the day that needs it. live_order.py
-- checks each part in a task, and its result has one row for each delivery that follows the delivery of one of its
-- effects.
--
-- A live message expires after the time `delta`, so the parts can be checked independently. Messages are divided by
-- their timestamps, and each part also gets those of the two deltas before it.
WITH merged AS (
    SELECT {{ LIVE_ACCEPTED }} AS event, slot AS owner, log, slot, stamp, client, epoch, number, delta, past,
        CAST(0 AS BIGINT) AS place, wall
    FROM {{ ref('accepted') }}
    UNION ALL
    SELECT {{ LIVE_HANDED }}, station, log, slot, stamp, 0, 0, 0, 0, NULL, position, wall FROM {{ ref('handed') }}
    UNION ALL
    SELECT {{ LIVE_HEARD }}, client, log, slot, stamp, client, 0, after, 0, NULL, place, wall FROM {{ ref('heard') }}),
sizes AS (
    SELECT overlap, greatest({{ live_part }}, overlap) AS width
    FROM (SELECT least(2 * coalesce(max(delta), 0), {{ LIVE_OVERLAP_MAX }}) AS overlap FROM {{ ref('accepted') }}))
SELECT part * width AS part, event, owner, log, slot, stamp, client, epoch, number, delta, past, place, wall
FROM (
    SELECT m.*, s.width,
        explode(sequence(CAST(floor(m.stamp / s.width) AS BIGINT),
        CAST(floor((m.stamp + s.overlap) / s.width) AS BIGINT))) AS part
    FROM merged m CROSS JOIN sizes s)

-- check live_causal if any('live_inversions')
-- says {receiver} received live message {message} after live message {other}, which comes after it
-- Finds two live messages that a station delivered, or that a host's journal has, against their causal order.
-- Example: bob receives ada's live message and answers with another. Station 2 delivers the answer first.
SELECT if(event = {{ LIVE_HANDED }}, owner, 0) AS station, if(event = {{ LIVE_HEARD }}, owner, NULL) AS client,
    slot, n, other_slot, other_n, place, other_place, wall
FROM {{ ref('live_inversions') }}
