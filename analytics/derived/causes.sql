-- The direct causes of each message: what its sender had received or sent before. No stamp or clock is used for them.

-- table sends
-- One row for each sequence number that a client has used in an unsettled entry. `copies` counts the entries with that
-- number, and `id` is the lowest of them. `place` is how far the client had received when it sent, according to its
-- journal if it has one, and never decreases from one number to the next. `previous` is the client's preceding number
-- in the logs, and `previous_clock` is the highest hybrid clock of its earlier messages. A pack has one row, for its
-- last number, and begins at `first_number`.
WITH numbered AS (
    SELECT x.client, x.number, min(x.id) AS id, count(*) AS copies, bool_and(x.is_resent) AS is_resent,
        min({{ first_number('x') }}) AS first_number,
        min(if(x.is_within_cut AND NOT x.has_old_number, x.hlc, NULL)) AS hlc,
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
    previous_clock, first_number
FROM {{ scan('numbered', 'client', 'number', exclusive=true,
             max={'previous_place': 'own_place', 'previous': 'number', 'previous_clock': 'hlc'}) }}

-- table causes
-- One row for each message that a client sent, with what the client knew when it sent it. received# is the highest
-- entry of origin # that it had received since its previous send. `hlc` is the highest hybrid clock among the messages
-- that it received in that time or had sent before.
--
-- No other station can know the entries beyond the cut of a lost station, so `hlc` leaves them out. For each station
-- that has ended, the additional column within# is received# without those entries.
WITH known AS (
    SELECT client, number, hlc, {{ slot_of('id') }} AS slot, {{ n_of('id') }} AS n,
        id IS NULL OR {{ n_of('id') }} <= {{ lookup(slot_of('id'), cuts, NEVER) }} AS is_within_cut
    FROM (
        SELECT client, next_sent AS number, id, hlc FROM {{ ref('ordered_deliveries') }}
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
-- One row for each change of one component of an origin's vector timestamps: from entry `n` of origin `slot` on, the
-- component for origin `entry` is `value`. Origins log only the changes, so the previous night supplies the values at
-- the last settled entry.
SELECT slot, pair_slot AS entry, n, pair_value AS value
FROM {{ pairs('(SELECT slot, n, stamp FROM ' ~ ref('order_events') ~ ' WHERE station = slot)', 'stamp') }}
WHERE n >= {{ lookup('slot', floor, 0) }}
UNION ALL
SELECT slot, entry, n, value FROM {{ ref('carried_stamps') }}

-- table stamps
-- One row for each unsettled entry, with its whole vector timestamp in the columns stamp#. The last settled entry of an
-- origin has a row too if its timestamp was carried. A station delivers each origin's entries in order, so no component
-- ever falls, and a running maximum of the logged changes restores the vector.
WITH changed AS (
    SELECT slot, n, {{ each('max(if(entry = #, value, 0)) AS value#') }}
    FROM (SELECT slot, n, entry, value FROM {{ ref('stamp_changes') }} UNION ALL SELECT slot, n, slot, n
        FROM {{ ref('entries') }})
    GROUP BY slot, n)
SELECT {{ id('slot', 'n') }} AS id, {{ each('stamp#') }}
FROM {{ scan('changed', 'slot', 'n', max=vector('stamp#', 'value#')) }}
