-- The history of one message or host, from the published tables of a day (`stored_NAME`). These run on the local
-- engine.

-- view stored_entries
-- One row for each log entry, with its audience as in derived/orders.sql.
SELECT m.*, c.name AS sender, c.incarnation,
    CASE
        WHEN kind = {{ Kind.BROADCAST }} THEN {{ TO_ALL }}
        WHEN {{ among('kind', DIRECT_KINDS) }} THEN {{ TO_HOST }}
        WHEN {{ among('kind', PUBLISHED_KINDS) }} THEN {{ TO_TOPIC }}
        WHEN {{ among('kind', SUBSCRIPTION_KINDS) }} THEN {{ TO_SENDER }}
    END AS scope,
    CASE WHEN kind = {{ Kind.BROADCAST }} THEN 0 WHEN {{ among('kind', SUBSCRIPTION_KINDS) }}
    THEN m.client ELSE addressee END
        AS target
FROM {{ ref('stored_messages') }} m LEFT JOIN {{ ref('stored_clients') }} c ON c.client = m.client

-- table chosen_entries
-- One row for each entry of the message that was asked for. It has several if it was resent. If the entry is a pack,
-- `behind` is the number of its messages that follow that one.
WITH asked AS (
    {% set behind = n // ID_STEP %}
    SELECT slot, n, client, kind, if(slot = {{ slot }}, number - {{ behind }}, {{ n }}) AS number
    FROM {{ ref('stored_messages') }} m
    WHERE (slot = {{ slot }} AND n = {{ n % ID_STEP }} AND message_count > {{ behind }})
        OR ({{ among('client', clients) }} AND {{ n }} BETWEEN {{ first_number('m') }} AND number
            AND {{ among('kind', SENT_KINDS) }}))
SELECT DISTINCT x.*, x.number - asked.number AS behind
FROM {{ ref('stored_entries') }} x
JOIN asked ON (x.slot = asked.slot AND x.n = asked.n)
    OR (x.client = asked.client AND asked.number BETWEEN {{ first_number('x') }} AND x.number
        AND {{ among('x.kind', SENT_KINDS) }} AND {{ among('asked.kind', SENT_KINDS) }})

-- table chosen_orders
-- One row for each position of those entries in a station's order.
SELECT o.*, x.kind, x.scope, x.target, d.n IS NOT NULL AS is_duplicate
FROM {{ ref('stored_orders') }} o JOIN {{ ref('chosen_entries') }} x USING (slot, n)
LEFT JOIN {{ ref('stored_duplicates') }} d USING (station, slot, n)

-- view stored_omissions
-- One row for each place at which a finding shows that the station left a message out. The host has acknowledged that
-- position without receiving the message.
SELECT client, {{ epoch_of('place') }} AS epoch, {{ position_of('place') }} AS position
FROM {{ ref('stored_findings') }} WHERE kind = 'not_sent' AND slot > 0

-- view next_sessions
-- One row for each session, with the time at which a later one first reported on it.
SELECT client, previous_epoch AS epoch, min(wall) AS reported_at FROM {{ ref('stored_sessions') }} GROUP BY ALL

-- query message_entries
-- One row for each entry of the message, oldest first.
SELECT * FROM {{ ref('chosen_entries') }} ORDER BY wall, slot, n

-- query message_orders
-- One row for each position of the message in a station's order.
SELECT * FROM {{ ref('chosen_orders') }} ORDER BY station, position

-- query message_deliveries
-- One row for each delivery of the message. `wall` is null if no acknowledgement covers it. `unchecked` says why
-- the audit could not check it.
WITH delivered AS (
    SELECT DISTINCT r.client, r.epoch, r.station, o.position, r.acked
    FROM {{ with_via(ref('chosen_orders'), 'target') }} o
    JOIN {{ ref('stored_ranges') }} r ON r.station = o.station AND r.scope = o.scope AND r.target = o.via
    JOIN {{ ref('stored_sessions') }} s ON s.client = r.client AND s.epoch = r.epoch AND s.station = r.station
    ANTI JOIN {{ ref('chosen_entries') }} x ON x.n <= {{ item('s.base', 'x.slot') }}
    WHERE o.position BETWEEN r.low AND r.high AND (NOT o.is_duplicate OR o.kind = {{ Kind.REFUSED }})
    UNION ALL
    SELECT s.client, s.epoch, s.station, s.pair_index - shiftright(size(s.spool), 1) AS position, s.acked
    FROM {{ pairs(ref('stored_sessions'), 'spool') }} s
    SEMI JOIN {{ ref('chosen_entries') }} x ON x.slot = s.pair_slot AND x.n = s.pair_value
    WHERE s.pair_index - shiftright(size(s.spool), 1) <= s.given)
SELECT c.name, d.epoch, d.station, d.position, d.position <= d.acked AS is_acked, min(a.wall) AS wall, r.reported_at,
    min(u.reason) AS unchecked
FROM delivered d
ANTI JOIN {{ ref('stored_omissions') }} USING (client, epoch, position)
JOIN {{ ref('stored_clients') }} c ON c.client = d.client
LEFT JOIN {{ ref('stored_acks') }} a ON a.client = d.client AND a.epoch = d.epoch AND a.cursor >= d.position
LEFT JOIN {{ ref('next_sessions') }} r ON r.client = d.client AND r.epoch = d.epoch
LEFT JOIN {{ ref('stored_unchecked') }} u ON u.client = d.client AND u.epoch = d.epoch AND d.position BETWEEN u.low AND u.high
GROUP BY ALL
ORDER BY c.name, d.epoch

-- query message_pending
-- One row for each host for which the message is pending.
SELECT DISTINCT c.name FROM {{ ref('stored_pending') }} p SEMI JOIN {{ ref('chosen_entries') }} USING (slot, n)
JOIN {{ ref('stored_clients') }} c USING (client)
ORDER BY c.name

-- query message_findings
-- One row for each finding that names the message.
SELECT * FROM {{ ref('stored_findings') }} f
SEMI JOIN {{ ref('chosen_entries') }} x ON (x.slot = f.slot AND x.n = f.n)
    OR (x.slot = f.other_slot AND x.n = f.other_n)
WHERE kind NOT LIKE 'mail%'
ORDER BY kind, witness

-- query host_sessions
-- One row for each session of the host, with its last acknowledgement.
SELECT s.station, s.epoch, s.gap, s.wall, s.seg, s.off, shiftright(size(s.spool), 1) AS spooled, r.alone,
    a.cursor AS acked,
    a.station AS ack_station, a.wall AS ack_wall, a.seg AS ack_seg, a.off AS ack_off
FROM {{ ref('stored_sessions') }} s
LEFT JOIN {{ ref('stored_resumed') }} r USING (client, epoch, station)
LEFT JOIN (SELECT *, row_number() OVER (PARTITION BY client, epoch ORDER BY cursor DESC) AS turn
           FROM {{ ref('stored_acks') }}
           WHERE {{ among('client', clients) }}) a ON a.client = s.client AND a.epoch = s.epoch AND a.turn = 1
WHERE {{ among('s.client', clients) }}
ORDER BY s.client, s.epoch

-- query host_members
-- One row for each enrolment, expiry or departure of the host.
SELECT station, what, wall FROM {{ ref('stored_members') }} WHERE {{ among('client', clients) }} ORDER BY wall

-- query host_handoffs
-- One row for each handoff of the host.
SELECT * FROM {{ ref('stored_handoffs') }} WHERE {{ among('client', clients) }} ORDER BY wall

-- query host_ends
-- One row for each end of a subscription of the host that a station logged.
SELECT * FROM {{ ref('stored_ended') }} WHERE {{ among('client', clients) }} ORDER BY wall

-- query host_sends
-- One row for each of the last messages that the host sent.
SELECT *, CAST(sum(message_count) OVER () AS BIGINT) AS total FROM {{ ref('stored_entries') }}
WHERE {{ among('client', clients) }} AND {{ among('kind', SENT_KINDS) }}
ORDER BY wall DESC, number DESC LIMIT {{ limit }}

-- query host_deliveries
-- One row for each of the last messages that the host received, by the rules of `message_deliveries`.
WITH its_sessions AS (SELECT * FROM {{ ref('stored_sessions') }} WHERE {{ among('client', clients) }}),
its_orders AS (
    SELECT DISTINCT r.client, r.epoch, r.station, o.position, r.acked, x.slot, x.n, x.kind, x.client AS sender,
        x.number,
        s.base
    FROM {{ ref('stored_orders') }} o
    JOIN {{ with_via(ref('stored_entries'), 'target') }} x ON x.slot = o.slot AND x.n = o.n
    JOIN {{ ref('stored_ranges') }} r ON r.station = o.station AND r.scope = x.scope AND r.target = x.via
    JOIN its_sessions s ON s.client = r.client AND s.epoch = r.epoch AND s.station = r.station
    LEFT JOIN {{ ref('stored_duplicates') }} d ON d.station = o.station AND d.slot = o.slot AND d.n = o.n
    WHERE o.position BETWEEN r.low AND r.high AND (d.n IS NULL OR x.kind = {{ Kind.REFUSED }})
        AND x.n > coalesce({{ item('s.base', 'x.slot') }}, 0)),
its_deliveries AS (
    SELECT o.client, o.epoch, o.station, o.position, o.acked, o.slot, o.n
    FROM its_orders o
    ANTI JOIN {{ ref('stored_messages') }} m ON m.client = o.sender AND m.number = o.number
        AND {{ among('m.kind', SENT_KINDS) }}
        AND {{ among('o.kind', SENT_KINDS) }} AND m.n <= {{ item('o.base', 'm.slot') }}
    UNION ALL
    SELECT s.client, s.epoch, s.station, s.pair_index - shiftright(size(s.spool), 1), s.acked, s.pair_slot, s.pair_value
    FROM {{ pairs('its_sessions', 'spool') }} s
    WHERE s.pair_index - shiftright(size(s.spool), 1) <= s.given),
its_latest AS (
    SELECT *, CAST(sum(coalesce(message_count, 1)) OVER () AS BIGINT) AS total
    FROM its_deliveries ANTI JOIN {{ ref('stored_omissions') }} USING (client, epoch, position)
    LEFT JOIN (SELECT slot, n, message_count FROM {{ ref('stored_messages') }}) USING (slot, n)
    ORDER BY client DESC, epoch DESC, position DESC LIMIT {{ limit }}),
its_timed AS (
    SELECT d.client, d.epoch, d.station, d.position, d.position <= d.acked AS is_acked, d.slot, d.n, d.total,
        min(a.wall) AS wall, r.reported_at, min(u.reason) AS unchecked
    FROM its_latest d
    LEFT JOIN {{ ref('next_sessions') }} r ON r.client = d.client AND r.epoch = d.epoch
    LEFT JOIN {{ ref('stored_unchecked') }} u
        ON u.client = d.client AND u.epoch = d.epoch AND d.position BETWEEN u.low AND u.high
    LEFT JOIN {{ ref('stored_acks') }} a ON a.client = d.client AND a.epoch = d.epoch AND a.cursor >= d.position
    GROUP BY ALL)
SELECT t.*, x.kind, x.scope, x.addressee, x.number, x.sender, x.incarnation, coalesce(x.message_count, 1) AS message_count
FROM its_timed t LEFT JOIN {{ ref('stored_entries') }} x ON x.slot = t.slot AND x.n = t.n
ORDER BY t.client, t.epoch, t.position

-- query host_pending
-- One row for each of the oldest messages that are pending for the host.
SELECT x.*, CAST(sum(x.message_count) OVER () AS BIGINT) AS total
FROM {{ ref('stored_pending') }} p JOIN {{ ref('stored_entries') }} x USING (slot, n)
WHERE {{ among('p.client', clients) }}
ORDER BY x.wall, slot, n LIMIT {{ limit }}

-- query host_findings
-- One row for each finding at the host.
SELECT * FROM {{ ref('stored_findings') }} WHERE {{ among('client', clients) }} ORDER BY kind, witness
