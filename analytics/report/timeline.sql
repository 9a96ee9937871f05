-- The history of one message or host, from the published tables of a day (`stored_NAME`). These run on the local
-- engine.

-- view stored_entries
-- Each entry with its audience, as in derived/orders.sql.
SELECT m.*, c.name AS sender,
    CASE
        WHEN kind = {{ Kind.BROADCAST }} THEN {{ TO_ALL }}
        WHEN kind IN ({{ Kind.MAIL }}, {{ Kind.REFUSED }}) THEN {{ TO_HOST }}
        WHEN {{ among('kind', PUBLISHED_KINDS) }} THEN {{ TO_TOPIC }}
        WHEN {{ among('kind', SUBSCRIPTION_KINDS) }} THEN {{ TO_SENDER }}
    END AS scope,
    CASE WHEN kind = {{ Kind.BROADCAST }} THEN 0 WHEN {{ among('kind', SUBSCRIPTION_KINDS) }}
    THEN m.client ELSE addressee END
        AS target
FROM stored_messages m LEFT JOIN stored_clients c ON c.client = m.client

-- table chosen_entries
-- The entry that was asked for, and the other entries of that message if it was resent.
SELECT x.*
FROM stored_entries x
SEMI JOIN (SELECT * FROM stored_messages WHERE slot = {{ slot }} AND n = {{ n }}) asked
    ON (x.slot = asked.slot AND x.n = asked.n) OR (x.client = asked.client AND x.number = asked.number
        AND {{ among('x.kind', SENT_KINDS) }} AND {{ among('asked.kind', SENT_KINDS) }})

-- table chosen_orders
SELECT o.*, x.kind, x.scope, x.target, d.n IS NOT NULL AS is_duplicate
FROM stored_orders o JOIN chosen_entries x USING (slot, n) LEFT JOIN stored_duplicates d USING (station, slot, n)

-- query message_entries
SELECT * FROM chosen_entries ORDER BY wall, slot, n

-- query message_orders
SELECT * FROM chosen_orders ORDER BY station, position

-- query message_deliveries
-- `wall` is null for a delivery that no acknowledgement covers.
WITH delivered AS (
    SELECT r.client, r.e, r.station, o.position, r.acked
    FROM chosen_orders o
    JOIN stored_ranges r ON r.station = o.station AND r.scope = o.scope AND r.target = o.target
    JOIN stored_sessions s ON s.client = r.client AND s.e = r.e AND s.station = r.station
    ANTI JOIN chosen_entries x ON x.n <= {{ item('s.base', 'x.slot') }}
    WHERE o.position BETWEEN r.low AND r.high AND (NOT o.is_duplicate OR o.kind = {{ Kind.REFUSED }})
    UNION ALL
    SELECT s.client, s.e, s.station, s.pair_index - shiftright(size(s.spool), 1) AS position, s.acked
    FROM {{ pairs('stored_sessions', 'spool') }} s
    SEMI JOIN chosen_entries x ON x.slot = s.pair_slot AND x.n = s.pair_value
    WHERE s.pair_index - shiftright(size(s.spool), 1) <= s.given)
SELECT c.name, d.e, d.station, d.position, d.position <= d.acked AS is_acked, min(a.wall) AS wall
FROM delivered d
JOIN stored_clients c ON c.client = d.client
LEFT JOIN stored_acks a ON a.client = d.client AND a.e = d.e AND a.c >= d.position
GROUP BY ALL
ORDER BY c.name, d.e

-- query message_pending
SELECT DISTINCT c.name FROM stored_pending p SEMI JOIN chosen_entries USING (slot, n)
JOIN stored_clients c USING (client)
ORDER BY c.name

-- query message_findings
SELECT * FROM stored_findings f
SEMI JOIN chosen_entries x ON (x.slot = f.slot AND x.n = f.n) OR (x.slot = f.other_slot AND x.n = f.other_n)
WHERE kind NOT LIKE 'mail%'
ORDER BY kind, witness

-- query host_sessions
-- Each session with its last acknowledgement.
SELECT s.station, s.e, s.gap, s.wall, s.seg, s.off, shiftright(size(s.spool), 1) AS spooled, r.alone, a.c AS acked,
    a.station AS ack_station, a.wall AS ack_wall, a.seg AS ack_seg, a.off AS ack_off
FROM stored_sessions s
LEFT JOIN stored_resumed r USING (client, e, station)
LEFT JOIN (SELECT *, row_number() OVER (PARTITION BY client, e ORDER BY c DESC) AS turn
           FROM stored_acks WHERE {{ among('client', clients) }}) a ON a.client = s.client AND a.e = s.e AND a.turn = 1
WHERE {{ among('s.client', clients) }}
ORDER BY s.client, s.e

-- query host_members
SELECT station, what, wall FROM stored_members WHERE {{ among('client', clients) }} ORDER BY wall

-- query host_handoffs
SELECT * FROM stored_handoffs WHERE {{ among('client', clients) }} ORDER BY wall

-- query host_ends
SELECT * FROM stored_ended WHERE {{ among('client', clients) }} ORDER BY wall

-- query host_sends
SELECT *, count(*) OVER () AS total FROM stored_entries
WHERE {{ among('client', clients) }} AND {{ among('kind', SENT_KINDS) }}
ORDER BY wall DESC, number DESC LIMIT {{ limit }}

-- query host_pending
SELECT x.*, count(*) OVER () AS total FROM stored_pending p JOIN stored_entries x USING (slot, n)
WHERE {{ among('p.client', clients) }}
ORDER BY x.wall, slot, n LIMIT {{ limit }}

-- query host_findings
SELECT * FROM stored_findings WHERE {{ among('client', clients) }} ORDER BY kind, witness
