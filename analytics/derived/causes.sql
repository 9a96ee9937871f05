-- The direct causes of each message: what its sender had received or sent before. No stamp or clock is used for them.

-- table sends
-- One row per number of a client. `place` is where it sent, by its journal if it has one, and never decreases.
-- `previous` is its preceding number, and `previous_clock` the highest clock of its earlier messages.
WITH numbered AS (
    SELECT x.client, x.number, min(x.id) AS id, count(*) AS copies, bool_and(x.is_resent) AS is_resent,
        min(if(x.is_within_cut AND NOT x.repeats_settled, x.hlc, NULL)) AS hlc,
    {% if any('journals') %}
        min(if(j.client IS NULL, x.place, coalesce(s.place, -1))) AS own_place
    FROM {{ ref('entries') }} x
    LEFT JOIN {{ ref('journals') }} j ON j.client = x.client
    LEFT JOIN {{ ref('journal_sends') }} s ON s.client = x.client AND s.number = x.number
    {% else %}
        min(x.place) AS own_place
    FROM {{ ref('entries') }} x
    {% endif %}
    WHERE x.is_sent
    GROUP BY x.client, x.number)
SELECT client, number, id, copies, is_resent, hlc, greatest(own_place, previous_place) AS place, previous,
    previous_clock
FROM {{ scan('numbered', 'client', 'number', exclusive=true,
             max={'previous_place': 'own_place', 'previous': 'number', 'previous_clock': 'hlc'}) }}

-- table causes
-- One row per send. received# is the highest entry of origin # that the sender received since its previous send, and
-- `hlc` the highest clock that it received meanwhile or sent before. No other station can know the entries beyond the
-- cut of a lost one, so `hlc` leaves them out, and so does the additional column within# of a station that has ended.
WITH known AS (
    SELECT client, number, hlc, {{ slot_of('id') }} AS slot, {{ n_of('id') }} AS n,
        id IS NULL OR {{ n_of('id') }} <= {{ lookup(slot_of('id'), cuts, NEVER) }} AS is_within_cut
    FROM (
        SELECT client, next_sent AS number, id, hlc FROM {{ ref('receipts') }}
        UNION ALL
        SELECT client, number, NULL, previous_clock FROM {{ ref('sends') }}))
SELECT client, number, max(if(is_within_cut, hlc, NULL)) AS hlc,
    {% for slot in slots if slot in cuts %}
    max(if(slot = {{ slot }} AND is_within_cut, n, NULL)) AS within{{ slot }},
    {% endfor %}
    {{ each('max(if(slot = #, n, NULL)) AS received#') }}
FROM known
WHERE number IS NOT NULL
GROUP BY client, number

-- table stamp_changes
-- From entry `n` of `slot` on, its vector timestamp has `value` for the origin `entry`.
SELECT slot, pair_slot AS entry, n, pair_value AS value
FROM {{ pairs('(SELECT slot, n, stamp FROM ' ~ ref('order_events') ~ ' WHERE station = slot)', 'stamp') }}
WHERE n >= {{ lookup('slot', floor, 0) }}
UNION ALL
SELECT slot, entry, n, value FROM {{ ref('carried_stamps') }}

-- table stamps
-- The vector timestamp stamp# of each entry. A station delivers an origin's entries in order, so no component ever
-- falls.
WITH changed AS (
    SELECT slot, n, {{ each('max(if(entry = #, value, 0)) AS value#') }}
    FROM (SELECT slot, n, entry, value FROM {{ ref('stamp_changes') }} UNION ALL SELECT slot, n, slot, n
        FROM {{ ref('entries') }})
    GROUP BY slot, n)
SELECT {{ id('slot', 'n') }} AS id, {{ each('stamp#') }}
FROM {{ scan('changed', 'slot', 'n', max=vector('stamp#', 'value#')) }}
