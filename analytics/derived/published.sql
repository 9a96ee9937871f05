-- The published tables. `published_NAME` has the columns of that table in model/tables.py, in the same order.

-- query published_clients if any('clients')
-- One row for each incarnation of a host.
SELECT c.client, c.host, c.incarnation, c.name, coalesce(j.join_rank, 0) AS join_rank
FROM {{ ref('clients') }} c LEFT JOIN {{ ref('joins') }} j ON j.client = c.client ORDER BY c.client

-- query published_messages if any('order_events') or any('carried_entries')
-- One row for each log entry that is not settled, or is in the backlog.
SELECT slot, n, kind, coalesce(client, -1) AS client, number, hlc, place, addressee, size, wall, has_origin,
    message_count
FROM {{ ref('known_entries') }} ORDER BY slot, n

-- query published_stamps if any('stamp_changes')
-- One row for each change of a component of an origin's vector timestamp. A change repeats only if its origin logged
-- the entry twice.
SELECT {{ 'DISTINCT' if any('conflicting_entry_events') }} slot, entry, n, value FROM {{ ref('stamp_changes') }}
ORDER BY slot, entry, n, value

-- query published_orders if any('order_events') or any('carried_entries')
-- One row for each position in a station's order. Of the backlog, it has only what was delivered during the night.
SELECT station, position, slot, n, wall, seg, off FROM {{ ref('orders') }} WHERE n >= {{ lookup('slot', floor, 0) }}
{% if any('carried_entries') %}
UNION ALL
SELECT k.station, {{ pick('x.position', 'k.station') }}, x.slot, x.n, {{ pick('x.wall', 'k.station') }}, 0, 0
FROM {{ ref('backlog_entries') }} x SEMI JOIN {{ ref('claims') }} c ON c.id = x.id AND c.message IS NOT NULL
CROSS JOIN {{ all_slots('k', 'station') }}
WHERE {{ pick('x.position', 'k.station') }} IS NOT NULL
{% endif %}
ORDER BY station, position

-- query published_sessions if any('session_events')
-- One row for each session.
SELECT client, station, epoch, opening, previous_epoch, cursor, gap, base, spool, reported, given, wall, seg, off
FROM {{ ref('logged_sessions') }}
ORDER BY session

-- query published_acks if any('acks')
-- One row for each position that a host acknowledged in a session.
SELECT client, epoch, cursor, station, wall, seg, off FROM {{ ref('acks') }} ORDER BY client, epoch, cursor

-- query published_members if any('member_events')
-- One row for each enrolment, expiry or departure that a station logged.
SELECT client, station, what, base, wall FROM {{ ref('members') }} ORDER BY client, station, wall, what

-- query published_handoffs if any('handoff_events')
-- One row for each request to a station to hand a host over.
SELECT client, station, epoch, successor, wall FROM {{ ref('handoffs') }} ORDER BY client, epoch, wall, station

-- query published_closed if any('closed_events')
-- One row for each station's record that another station has ended.
SELECT station, slot, heir, cut, wall FROM {{ ref('closed_events') }} ORDER BY slot, station, wall

-- query published_resumed if any('resumed_events')
-- One row for each session that began with a resume token.
SELECT client, station, epoch, alone, acked, wall FROM {{ ref('resumptions') }} ORDER BY client, epoch, station

-- query published_duplicates if any('duplicate_events')
-- One row for each entry that a station suppressed as a duplicate.
SELECT station, min_by(position, wall) AS position, slot, n, min(wall) AS wall FROM {{ ref('duplicate_events') }}
GROUP BY station, slot, n ORDER BY station, slot, n

-- query published_changes if any('logged_changes')
-- One row for each change of a subscription at each station that ordered it, and for each carried subscription.
SELECT *
FROM (
    SELECT x.client, x.addressee AS topic, x.number, x.kind = {{ Kind.SUB }} AS is_sub, x.slot, x.n, x.place, k.station,
        {{ pick('x.position', 'k.station') }} AS position
    FROM {{ ref('all_entries') }} x CROSS JOIN {{ all_slots('k', 'station') }}
    WHERE x.scope = {{ TO_SENDER }}
    UNION ALL
    SELECT client, topic, number, true, {{ slot_of('change') }}, {{ n_of('change') }}, place, 0, 0
    FROM {{ ref('logged_changes') }} WHERE is_carried)
WHERE position IS NOT NULL
ORDER BY client, topic, number, slot, n, station

-- query published_ended if any('ended_events')
-- One row for each end of a subscription that a station logged.
SELECT client, topic, slot, n, epoch, cursor, last, station, wall
FROM {{ ref('ended_events') }} JOIN {{ ref('clients') }} USING (host, incarnation)
ORDER BY client, epoch, cursor, slot, n, wall, station

-- query published_given if any('given_events')
-- One row for each message that a journal shows an application to have acknowledged.
SELECT client, log, epoch, cursor, slot, n, host32, number, wall
FROM {{ ref('given_rows') }} WHERE n >= {{ lookup('slot', floor, 0) }}
ORDER BY client, log

-- query published_sent if any('sent_events')
-- One row for each message that a journal shows an application to have sent.
SELECT client, log, number, epoch, cursor, addressee, wall FROM {{ ref('sent_rows') }} ORDER BY client, log

-- query published_holes if any('journal_holes')
-- One row for each stretch that a journal lacks because its agent was killed.
SELECT client, low, high FROM {{ ref('journal_holes') }} ORDER BY log

-- query published_posts if any('posts')
-- One row for each station mail that was posted.
SELECT slot, n, addressee, after, size, vector, wall, seg, off, log FROM {{ ref('posts') }} ORDER BY slot, n, log

-- query published_arrivals if any('arrivals')
-- One row for each arrival of station mail.
SELECT station, position, slot, n, wall, seg, off, log FROM {{ ref('arrivals') }} ORDER BY station, position, log

-- query published_lives if any('live_events')
-- One row for each live message that a station accepted.
SELECT slot, stamp, client, epoch, number, kind, addressee, delta, deadline, horizon, past, floor, wall, seg, off, log
FROM {{ ref('live_rows') }} ORDER BY stamp, slot, log

-- query published_handed if any('handed')
-- One row for each live message that a station delivered to its hosts.
SELECT station, slot, stamp, position, reading, hosts, wall, seg, off, log
FROM {{ ref('handed') }} ORDER BY station, log

-- query published_missed if any('missed_events')
-- One row for each count of live messages that a station refused or dropped.
SELECT station, cause, slot, count, wall FROM {{ ref('missed_events') }} ORDER BY station, seg, off, wall

-- query published_untold if any('untold_events')
-- One row for each count of live messages that a station did not log one by one.
SELECT station, taken, handed, wall FROM {{ ref('untold_events') }} ORDER BY station, seg, off, wall

-- query published_heard if any('heard_events')
-- One row for each live message that a journal shows an application to have received.
SELECT client, log, epoch, cursor, slot, stamp, after, remaining, wall FROM {{ ref('heard_rows') }} ORDER BY client, log

-- query published_ranges
-- One row for each range of positions that a session delivered for one audience.
SELECT client, station, epoch, scope, target, low, high, acked FROM {{ ref('ranges') }}
ORDER BY client, epoch, station, scope, target, low

-- query published_pending if any('pending')
-- One row for each message that is still on its way to a client.
SELECT client, {{ slot_of('message') }} AS slot, {{ n_of('message') }} AS n
FROM {{ ref('pending') }} ORDER BY client, slot, n

-- query published_unchecked if any('unchecked_ranges')
-- One row for each range of a session's positions with unchecked deliveries.
SELECT client, epoch, low, high, reason FROM {{ ref('unchecked_ranges') }} ORDER BY client, epoch, low, reason

-- query published_gaps
-- One row for each gap between the deliveries of two consecutive sessions.
SELECT client, epoch, former, station, began, ended, ended AS wall
FROM {{ ref('handoff_gaps') }} ORDER BY client, epoch, station

-- query published_deliveries
-- One row for each delivery of a message that was acknowledged during the day, or is not acknowledged yet.
SELECT c.name, c.incarnation, d.place, {{ slot_of('d.id') }} AS slot, {{ own_n('d.id') }} AS n, d.station, d.epoch,
    d.position, d.wall, d.acked
FROM {{ unpacked(with_counts(ref('new_claims'))) }} d JOIN {{ ref('clients') }} c ON c.client = d.client
WHERE d.message IS NOT NULL OR d.wall >= {{ since }} OR d.wall = 0
ORDER BY d.client, d.place, d.station, d.behind DESC
