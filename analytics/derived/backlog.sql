-- The messages that earlier nights have settled while a host still awaited them (see model/backlog.py).
--
-- Such an entry is in `known_entries` but not in `entries`. It exists only for the clients that `backlog` pairs with
-- it: the others received it in sessions that are no longer known.

-- table backlog_entries
-- One row for each settled log entry that the previous night carried because some host still awaited it. position#,
-- wall# and stamp# are its position and time at station #, and component # of its vector timestamp. A station that has
-- joined since then has no carried position, so the one in its own log is used. The carried file has short column
-- names, which are expanded here.
SELECT b.id, {{ slot_of('b.id') }} AS slot, {{ n_of('b.id') }} AS n, b.wall, b.has_origin,
    {% for fact, stored in FACTS.items() %}
    {{ 'b.' ~ stored if backlog_has_counts or fact != 'message_count' else 'CAST(1 AS BIGINT)' }} AS {{ fact }},
    {% endfor %}
    coalesce(t.position_count, 0) AS position_count
    {% for slot in slots %}
    {% if slot in backlog_slots %}
    , coalesce(b.p{{ slot }}, t.position{{ slot }}) AS position{{ slot }},
    coalesce(b.w{{ slot }}, t.wall{{ slot }}) AS wall{{ slot }},
        b.t{{ slot }} AS stamp{{ slot }}
    {% else %}
    , t.position{{ slot }}, t.wall{{ slot }}, CAST(0 AS BIGINT) AS stamp{{ slot }}
    {% endif %}
    {% endfor %}
FROM {{ ref('carried_entries') }} b LEFT JOIN {{ ref('entry_positions') }} t ON t.id = b.id

-- view backlog if any('carried_pending')
-- One row for each carried entry and each client that may still receive it: the client for which it was carried, and
-- the later incarnations of the same host, which may inherit it. As for any other message, the audience and a session's
-- base decide whether it is delivered.
WITH later_incarnations AS (
    SELECT c.host, c.incarnation, l.client
    FROM {{ ref('clients') }} c
    LEFT JOIN {{ ref('client_starts') }} own ON own.client = c.client
    JOIN {{ ref('client_starts') }} l ON l.host = c.host AND l.turn >= coalesce(own.turn, 0))
SELECT h.client, x.id, x.slot, x.n, x.message, x.kind, x.scope, x.target, x.hlc, x.sent_at, x.is_resent,
    {{ each('x.position#') }}
FROM {{ ref('carried_pending') }} o
JOIN later_incarnations h ON h.host = o.host AND h.incarnation = o.incarnation
JOIN {{ ref('all_entries') }} x ON x.id = o.id AND x.is_backlog

-- view order_ends
-- One row for each station, with the last known position of its order. The carried entries count too, because on a day
-- without messages only they have positions.
SELECT station, max(highest) AS highest
FROM (
    SELECT station, highest FROM {{ ref('order_extents') }}
    {% if any('carried_entries') %}
    UNION ALL
    SELECT k.station, {{ pick('x.position', 'k.station') }}
    FROM {{ ref('backlog_entries') }} x CROSS JOIN {{ all_slots('k', 'station') }}
    {% endif %})
GROUP BY station

-- view known_stamps
-- One row for each entry that is unsettled or carried in a backlog, with its vector timestamp in the columns stamp#.
SELECT id, {{ each('stamp#') }} FROM {{ ref('stamps') }} WHERE {{ n_of('id') }} >= {{ lookup(slot_of('id'), floor, 0) }}
{% if any('carried_entries') %}UNION ALL SELECT id, {{ each('stamp#') }} FROM {{ ref('backlog_entries') }}{% endif %}
