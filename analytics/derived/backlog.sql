-- The messages that earlier nights have settled while a host still awaited them (see model/backlog.py).
--
-- Such an entry is in `known_entries` but not in `entries`. It exists only for the clients that `backlog` pairs with it:
-- the others received it in sessions that are no longer known.

-- table backlog_entries
-- A station that has joined since then logs its own position.
SELECT b.id, {{ slot_of('b.id') }} AS slot, {{ n_of('b.id') }} AS n, b.wall, b.has_origin,
    {% for fact in FACTS %}b.{{ fact }}, {% endfor %}coalesce(t.placings, 0) AS placings
    {% for slot in slots %}
    {% if slot in backlog_slots %}
    , coalesce(b.p{{ slot }}, t.p{{ slot }}) AS p{{ slot }}, coalesce(b.w{{ slot }}, t.w{{ slot }}) AS w{{ slot }},
        b.t{{ slot }}
    {% else %}
    , t.p{{ slot }}, t.w{{ slot }}, CAST(0 AS BIGINT) AS t{{ slot }}
    {% endif %}
    {% endfor %}
FROM carried_entries b LEFT JOIN tallies t ON t.id = b.id

-- view backlog if any('carried_owed')
-- A later incarnation of the host may inherit a message. As for any other message, audience and base decide.
WITH heirs AS (
    SELECT c.host, c.incarnation, l.client
    FROM clients c
    LEFT JOIN lifetimes own ON own.client = c.client
    JOIN lifetimes l ON l.host = c.host AND l.turn >= coalesce(own.turn, 0))
SELECT h.client, x.id, x.slot, x.n, x.message, x.kind, x.scope, x.target, x.hlc, x.sent_at, x.is_resent,
    {{ each('x.p#') }}
FROM carried_owed o
JOIN heirs h ON h.host = o.host AND h.incarnation = o.incarnation
JOIN all_entries x ON x.id = o.id AND x.is_backlog

-- view order_ends
-- The last known position of each station. On a day without messages, only the backlog has positions.
SELECT station, max(highest) AS highest
FROM (
    SELECT station, highest FROM order_extents
    {% if any('carried_entries') %}
    UNION ALL
    SELECT k.station, {{ pick('x.p', 'k.station') }} FROM backlog_entries x CROSS JOIN {{ all_slots('k', 'station') }}
    {% endif %})
GROUP BY station

-- view known_stamps
SELECT id, {{ each('t#') }} FROM stamps WHERE {{ n_of('id') }} >= {{ lookup(slot_of('id'), floor, 0) }}
{% if any('carried_entries') %}UNION ALL SELECT id, {{ each('t#') }} FROM backlog_entries{% endif %}
