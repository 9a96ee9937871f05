-- The order in which hosts receive their backlog. checks/order.sql covers only the entries that are not settled.

-- query overtaken if any('carried_pending')
-- One row for each client and each entry of its backlog that may have been delivered out of order, because the vector
-- timestamp of an earlier delivery covers it. What a client still awaits counts as following all that it has received.
-- These entries are only suspects, which overtaking.py examines. The oldest come first, and their number is limited.
WITH awaited AS (
    SELECT client, message, place, turn, id
    FROM {{ ref('ordered_deliveries') }} WHERE {{ n_of('id') }} < {{ lookup(slot_of('id'), floor, 0) }}
    {% if any('pending') %}
    UNION ALL
    SELECT client, message, {{ NEVER }}, 0, message
    FROM {{ ref('surely_pending') }}
    SEMI JOIN {{ ref('ordered_deliveries') }} USING (client)
    WHERE {{ n_of('message') }} < {{ lookup(slot_of('message'), floor, 0) }}
    {% endif %}),
firsts AS (
    SELECT client, message, min(place) AS place, min_by(turn, place) AS turn, min_by(id, place) AS id
    FROM (
        SELECT * FROM awaited
        UNION ALL
        SELECT r.client, r.message, r.place, r.turn, r.id
        FROM {{ ref('ordered_deliveries') }} r
        JOIN (SELECT client, max(place) AS place FROM awaited GROUP BY client) w
            ON w.client = r.client AND r.place <= w.place)
    GROUP BY client, message),
bounded AS (
    SELECT f.*, {{ each('if(f.place = ' ~ NEVER ~ ', 0, t.stamp#) AS value#') }}
    FROM firsts f JOIN {{ ref('known_stamps') }} t ON t.id = f.id)
SELECT b.client, b.slot, b.n, b.hlc
FROM {{ scan('bounded', 'client', 'place', ties='turn, id', max=vector('received#', 'value#'), exclusive=true) }} s
JOIN {{ ref('backlog') }} b ON b.client = s.client AND b.message = s.message
WHERE b.n <= {{ pick('s.received', 'b.slot') }} AND NOT (b.is_resent AND b.kind = {{ Kind.REFUSED }})
ORDER BY b.hlc, b.id, b.client LIMIT {{ suspects_max }}
