-- The log events behind the findings that the report shows. positions.py lists what it needs in `wanted`, by `request`.

-- query located_orders
-- One row for each event that shows a wanted entry in a station's order, found by position or by id. Station 0 stands
-- for every station.
SELECT w.request, o.station, o.seg, o.off, o.wall, o.id, o.position
FROM {{ ref('wanted') }} w JOIN {{ ref('orders') }} o ON o.station = w.station AND o.position = w.place
WHERE w.what = 'position'
UNION ALL
SELECT w.request, o.station, o.seg, o.off, o.wall, o.id, o.position
FROM {{ ref('wanted') }} w JOIN {{ ref('orders') }} o ON o.id = {{ id('w.slot', 'w.n') }}
WHERE w.what = 'entry' AND w.station IN (0, o.station)

-- query located_senders
-- One row for each wanted message: who sent it, to whom, and when.
SELECT w.request, if(x.is_sent, x.client, NULL) AS client, x.number, x.kind, x.addressee, x.sent_at AS wall,
    x.message_count
FROM {{ ref('wanted') }} w JOIN {{ ref('known_entries') }} x ON x.id = {{ id('w.slot', 'w.n') }}
WHERE w.what = 'sender'

-- query located_reports
-- One row for each `reported` event of a wanted arrival report.
SELECT w.request, r.station, r.seg, r.off, r.wall
FROM {{ ref('wanted') }} w JOIN {{ ref('reported_events') }} r ON r.slot = w.slot AND r.n = w.n
WHERE w.what = 'report'

-- query located_sessions
-- One row for each event that begins a wanted session. One that only a restatement shows has no time.
SELECT w.request, s.station, s.seg, s.off, if(s.previous_epoch = {{ UNKNOWN_EPOCH }}, 0, s.wall) AS wall
FROM {{ ref('wanted') }} w JOIN {{ ref('logged_sessions') }} s ON s.client = w.client AND s.epoch = w.place
WHERE w.what = 'session'

-- query located_stretches
-- One row for each wanted place, with the `ack` event whose stretch holds it, and the number of entries `owed`.
SELECT w.request, t.station, t.seg, t.off, t.wall, t.low, t.high, t.count, coalesce(d.owed, t.count) AS owed
FROM {{ ref('wanted') }} w
JOIN {{ ref('stretches') }} t ON t.client = w.client AND t.epoch = {{ epoch_of('w.place') }}
LEFT JOIN {{ ref('stretch_differences') }} d
    ON d.client = t.client AND d.epoch = t.epoch AND d.station = t.station AND d.high = t.high
WHERE w.what = 'stretch' AND {{ position_of('w.place') }} BETWEEN t.low + 1 AND t.high

-- query located_receipts
-- One row for each event that shows that a client received an entry at a place, or for the first time if `place` is 0:
-- a row of its journal, or a row of an order or a spool with the acknowledgement. For a `cause`, the client is the
-- sender of the later entry.
WITH asked AS (
    SELECT request, client, slot, n, place FROM {{ ref('wanted') }} WHERE what = 'receipt'
    UNION ALL
    SELECT w.request, y.client, w.slot, w.n, 0
    FROM {{ ref('wanted') }} w JOIN {{ ref('known_entries') }} y ON y.id = {{ id('w.later_slot', 'w.later_n') }}
    WHERE w.what = 'cause'),
received AS (
    SELECT w.request, w.client, {{ id('w.slot', 'w.n') }} AS id, if(w.place > 0, w.place, min(r.place)) AS place
    FROM asked w LEFT JOIN {{ ref('ordered_deliveries') }} r ON r.client = w.client AND r.id = {{ id('w.slot', 'w.n') }}
    GROUP BY w.request, w.client, w.slot, w.n, w.place),
claimed AS (
    SELECT r.request, r.client, r.place, {{ position_of('r.place') }} AS position, s.epoch, s.station, s.seg, s.off,
        s.wall
    FROM received r JOIN {{ ref('logged_sessions') }} s ON s.client = r.client AND s.epoch = {{ epoch_of('r.place') }})
SELECT request, client, 'spool' AS source, place, station, seg, off, wall, '' AS path FROM claimed WHERE position < 0
UNION ALL
SELECT c.request, c.client, 'order', c.place, o.station, o.seg, o.off, o.wall, ''
FROM claimed c JOIN {{ ref('orders') }} o ON o.station = c.station AND o.position = c.position
UNION ALL
SELECT c.request, c.client, 'ack', {{ place('c.epoch', 'min(a.cursor)') }}, min_by(a.station, a.cursor),
    min_by(a.seg, a.cursor),
    min_by(a.off, a.cursor),
    min_by(a.wall, a.cursor), ''
FROM claimed c JOIN {{ ref('acks') }} a ON a.client = c.client AND a.epoch = c.epoch AND a.cursor >= c.position
GROUP BY c.request, c.client, c.epoch
{% if any('journal_rows') %}
UNION ALL
SELECT r.request, r.client, 'journal', r.place, 0, g.seg, g.off, g.wall, g.path
FROM received r JOIN {{ ref('journal_rows') }} g ON g.client = r.client AND g.id = r.id AND g.place = r.place
{% endif %}

-- query located_mail
-- One row for each posting and each arrival of wanted station mail.
SELECT w.request, p.slot AS station, p.seg, p.off, p.wall, 0 AS step,
    concat('posted to station ', p.addressee) AS happening
FROM {{ ref('wanted') }} w JOIN {{ ref('posts') }} p ON p.slot = w.slot AND p.n = w.n
WHERE w.what = 'mail'
UNION ALL
SELECT w.request, a.station, a.seg, a.off, a.wall, 1, concat('arrives at station ', a.station)
FROM {{ ref('wanted') }} w JOIN {{ ref('arrivals') }} a ON a.slot = w.slot AND a.n = w.n AND a.station = w.station
WHERE w.what = 'mail'

-- query located_live
-- One row for each acceptance of a wanted live message, and for each of its deliveries by a station.
SELECT w.request, a.slot AS station, a.seg, a.off, a.wall, 0 AS step, concat('taken by station ', a.slot) AS happening,
    a.client
FROM {{ ref('wanted') }} w JOIN {{ ref('accepted') }} a ON a.slot = w.slot AND a.stamp = w.n
WHERE w.what = 'live'
UNION ALL
SELECT w.request, h.station, h.seg, h.off, h.wall, 1, concat('handed down by station ', h.station), NULL
FROM {{ ref('wanted') }} w JOIN {{ ref('handed') }} h ON h.slot = w.slot AND h.stamp = w.n
WHERE w.what = 'live' AND w.station IN (0, h.station)
