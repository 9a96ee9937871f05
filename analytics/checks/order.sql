-- Checks of causal and FIFO order, at stations and at hosts (docs/internals/audit.md, "Order").
--
-- 1. Link each entry to its direct causes. An order that respects every link respects all of happened-before, and
--    hosts that received only ranges of such orders inherit the proof.
-- 2. For the other receivers, close the links into one vector per entry that bounds its past. A message is late if the
--    vector of an earlier delivery covers it.
-- 3. A vector also covers unrelated messages, so a late message is only a suspect. Follow its real effects, from host
--    to host, among the entries that could lie between it and the earlier deliveries.
--
-- Vector timestamps only add links. A false one can cause more work, but can neither hide a violation nor cause one.

-- table sender_links
-- The links to the sender's previous message, unless that is an earlier entry of the same origin. If it was resent, the
-- link leads to the entry that the later message's station ordered first.
SELECT id, cause
FROM (
    SELECT y.id, min_by(x.id, coalesce({{ pick('x.position', 'y.slot') }}, {{ PLACE_ZERO }} + x.slot)) AS cause
    FROM {{ ref('sends') }} s
    JOIN {{ ref('entries') }} y ON y.client = s.client AND y.number = s.number AND y.is_sent
    JOIN {{ ref('entries') }} x ON x.client = s.client AND x.number = s.previous AND x.is_sent
    GROUP BY y.id)
WHERE cause > id OR {{ slot_of('cause') }} <> {{ slot_of('id') }}

-- view links
-- Each entry is also linked to the previous one of its origin. `runs` shows where a station breaks those links.
SELECT x.id, {{ id('k.slot', pick('c.received', 'k.slot')) }} AS cause
FROM {{ ref('causes') }} c JOIN {{ ref('entries') }} x ON x.client = c.client AND x.number = c.number AND x.is_sent
CROSS JOIN {{ all_slots('k') }}
WHERE {{ pick('c.received', 'k.slot') }} IS NOT NULL
UNION ALL
SELECT id, cause FROM {{ ref('sender_links') }}
UNION ALL
SELECT {{ id('slot', 'n') }}, {{ id('entry', 'value') }} FROM {{ ref('stamp_changes') }} WHERE value > 0

-- table unproved_stations
-- The stations that ordered an entry without first ordering all that it is linked to.
SELECT station
FROM (
    SELECT {{ each('bool_or(y.position# IS NOT NULL AND coalesce(x.position# >= y.position#, true)) AS early#') }}
    FROM {{ ref('links') }} l JOIN {{ ref('entries') }} y ON y.id = l.id
    LEFT JOIN {{ ref('entries') }} x ON x.id = l.cause
    WHERE {{ n_of('l.cause') }} >= {{ lookup(slot_of('l.cause'), floor, 0) }})
CROSS JOIN {{ all_slots('k', 'station') }}
WHERE {{ pick('early', 'station') }}
UNION
SELECT station FROM {{ ref('runs') }} WHERE n > greatest(1, {{ lookup('slot', floor, 0) }})
{% if any('duplicate_events') %}
UNION
-- A station that suppresses the first entry of a message does not deliver in its own order.
SELECT d.station
FROM {{ ref('suppressed') }} d JOIN {{ ref('entries') }} x ON x.id = d.id
JOIN {{ ref('messages') }} m ON m.message = x.message
WHERE {{ pick('x.position', 'd.station') }} = {{ pick('m.position', 'd.station') }}
    AND x.kind <> {{ Kind.REFUSED }} AND NOT x.is_contested
{% endif %}

-- table unproved_clients if any('unproved_stations') or any('regressions') or any('spools') or any('journals')
SELECT client
FROM {{ ref('logged_sessions') }}
WHERE size(spool) > 0 OR station IN (SELECT station FROM {{ ref('unproved_stations') }})
UNION SELECT client FROM {{ ref('regressions') }}
{% if any('journals') %}UNION SELECT client FROM {{ ref('journals') }}{% endif %}

-- fixpoint pasts
-- past# bounds the entries of origin # in an entry's past. The stamps of a correct log are already closed, so one round
-- confirms them. Later rounds also jump to the bounds found so far, which doubles the length of the chains covered.
{% if round == 0 %}
SELECT x.id, x.slot, x.n, {{ each('if(x.slot = #, x.n - 1, t.stamp#) AS past#') }}, true AS has_changed
FROM {{ ref('entries') }} x JOIN {{ ref('stamps') }} t ON t.id = x.id
{% else %}
WITH hops AS (
    SELECT id, cause FROM {{ ref('links') }}
    UNION ALL
    SELECT id, id - 1 FROM {{ ref('entries') }} WHERE n > 1
    {% if round > 1 %}
    UNION ALL
    SELECT p.id, {{ id('k.slot', pick('p.past', 'k.slot')) }} FROM {{ ref('pasts') }} p CROSS JOIN {{ all_slots('k') }}
    {% endif %}),
inherited AS (
    SELECT h.id, {{ each('max(greatest(x.past#, if(x.slot = #, x.n, 0))) AS past#') }}
    FROM hops h JOIN {{ ref('pasts') }} x ON x.id = h.cause
    GROUP BY h.id),
merged AS (
    SELECT p.id, p.slot, p.n, {{ each('p.past# AS old#, greatest(p.past#, i.past#) AS new#') }}
    FROM {{ ref('pasts') }} p LEFT JOIN inherited i ON i.id = p.id)
SELECT id, slot, n, {{ each('past#') }}, {{ each('past# > old#', ' OR ') }} AS has_changed
FROM {{ scan('merged', 'slot', 'n', max=vector('past#', 'new#')) }}
{% endif %}

-- table sequences if any('unproved_stations') or any('unproved_clients')
-- The first delivery of each message at each unproved receiver: a client, or a station as -1 - slot. Messages that the
-- receiver has yet to get follow all others.
SELECT receiver, message, min(place) AS place, min_by(turn, place) AS turn, min_by(id, place) AS id
FROM (
    SELECT -1 - station AS receiver, message, position AS place, 0 AS turn, id
    FROM {{ ref('placements') }} SEMI JOIN {{ ref('unproved_stations') }} USING (station)
    {% if any('duplicate_events') %}
    ANTI JOIN (
        SELECT d.station, d.id FROM {{ ref('suppressed') }} d JOIN {{ ref('entries') }} x ON x.id = d.id
        WHERE x.kind <> {{ Kind.REFUSED }}) undelivered_entries USING (station, id)
    {% endif %}
    WHERE scope <> {{ TO_NOBODY }} AND NOT repeats_settled
    UNION ALL
    SELECT -1 - station, message, {{ NEVER }}, 0, message
    FROM {{ ref('unordered') }} SEMI JOIN {{ ref('unproved_stations') }} USING (station)
    WHERE scope <> {{ TO_NOBODY }} AND NOT repeats_settled
    UNION ALL
    SELECT client, message, place, turn, id
    FROM {{ ref('receipts') }} SEMI JOIN {{ ref('unproved_clients') }} USING (client)
    {% if any('pending') %}
    UNION ALL
    SELECT client, message, {{ NEVER }}, 0, message
    FROM {{ ref('surely_pending') }} SEMI JOIN {{ ref('unproved_clients') }} USING (client)
    {% endif %}) delivered
{% if any('aliases') %}
-- Each entry of a resent message that was refused is a message of its own, and they have no order.
ANTI JOIN (SELECT id FROM {{ ref('entries') }} WHERE is_resent AND kind = {{ Kind.REFUSED }}) refusals USING (id)
{% endif %}
GROUP BY receiver, message

-- table late if any('sequences')
-- received# bounds the deliveries before the late message, and their pasts.
WITH bounded AS (
    SELECT s.*, {{ each('if(s.place = ' ~ NEVER ~ ', 0, greatest(p.past#, if(p.slot = #, p.n, 0))) AS value#') }}
    FROM {{ ref('sequences') }} s JOIN {{ ref('pasts') }} p ON p.id = s.id)
SELECT DISTINCT s.receiver, s.message, s.id, s.place, s.turn, {{ each('s.received#') }}
FROM {{ scan('bounded', 'receiver', 'place', ties='turn, id', max=vector('received#', 'value#'), exclusive=true) }} s
{% if any('aliases') %}
LEFT JOIN {{ ref('aliases') }} a ON a.message = s.message
{% set entry = 'coalesce(a.id, s.id)' %}
{% else %}
{% set entry = 's.id' %}
{% endif %}
WHERE {{ n_of(entry) }} <= {{ pick('s.received', slot_of(entry)) }}

-- table suspects if any('late') or (any('sequences') and any('pasts', 'n <= ' ~ pick('past', 'slot')))
-- The late messages, and those that may be in their own past. The effects that matter lie in (low#, high#] of each
-- origin. The cheapest suspects are examined, as far as the budget goes.
WITH highs AS (
    SELECT message, {{ each('max(received#) AS high#') }}
    FROM (
        SELECT message, {{ each('received#') }} FROM {{ ref('late') }}
        UNION ALL
        SELECT x.message, {{ each('p.past#') }} FROM {{ ref('pasts') }} p JOIN {{ ref('entries') }} x ON x.id = p.id
        WHERE x.is_sent AND p.n <= {{ pick('p.past', 'p.slot') }})
    GROUP BY message),
known AS (SELECT {{ each('coalesce(min(if(slot = #, lowest - 1, NULL)), 0) AS low#') }},
    {{ each('coalesce(max(if(slot = #, highest, NULL)), 0) AS high#') }} FROM {{ ref('streams') }}),
bounds AS (
    SELECT h.message, min(x.client) AS client, min(x.number) AS number, bool_or(x.is_sent) AS is_sent,
        {{ each('min(greatest(k.low#, if(p.n <= ' ~ pick('p.past', 'p.slot') ~ ', 0, p.past#))) AS low#') }},
        {{ each('min(least(h.high#, k.high#)) AS high#') }}
    FROM highs h JOIN {{ ref('entries') }} x ON x.message = h.message JOIN {{ ref('pasts') }} p ON p.id = x.id
    CROSS JOIN known k
    GROUP BY h.message),
cheapest AS (
    SELECT *, least({{ each('greatest(high# - low#, 0)', ' + ') }}, {{ count('order_events') }}) AS cost
    FROM bounds ORDER BY cost, message LIMIT {{ suspects_max }})
SELECT * FROM (SELECT *, sum(cost) OVER (ORDER BY cost, message) AS spent FROM cheapest) WHERE spent <= {{ search_max }}

-- table candidates if any('suspects')
-- The messages that may be effects of a suspect.
WITH stretches AS (
    SELECT s.message, k.slot, {{ pick('s.low', 'k.slot') }} AS low, {{ pick('s.high', 'k.slot') }} AS high
    FROM {{ ref('suspects') }} s CROSS JOIN {{ all_slots('k') }})
SELECT DISTINCT r.message AS suspect, x.message, d.client, d.number, d.place
FROM (SELECT *, {{ buckets('low + 1', 'high') }} AS bucket FROM stretches WHERE low < high) r
JOIN {{ ref('entries') }} x ON x.slot = r.slot AND {{ in_bucket('x.n', 'r.bucket') }} AND x.n > r.low AND x.n <= r.high
LEFT JOIN {{ ref('sends') }} d ON d.client = x.client AND d.number = x.number AND x.is_sent

-- table relevant_receipts
SELECT client, message, min(place) AS place
FROM {{ ref('receipts') }}
WHERE message IN (SELECT message FROM {{ ref('candidates') }} UNION SELECT message FROM {{ ref('suspects') }})
GROUP BY client, message

-- fixpoint effects
-- The candidates that a suspect really precedes. Their sender had `via` at `via_place`, which is the suspect or one of
-- its effects. Both are null for a later message of the suspect's own sender. Each round follows the chains to one more
-- host.
{% if round == 0 %}
WITH received
    AS (SELECT s.message AS suspect, r.*
        FROM {{ ref('suspects') }} s JOIN {{ ref('relevant_receipts') }} r ON r.message = s.message)
SELECT c.suspect, c.message, if(s.client = c.client AND s.number < c.number, NULL, r.message) AS via,
    r.place AS via_place,
    true AS has_changed
FROM {{ ref('candidates') }} c
JOIN {{ ref('suspects') }} s ON s.message = c.suspect
LEFT JOIN received r ON r.suspect = c.suspect AND r.client = c.client AND r.place <= c.place
WHERE r.client IS NOT NULL OR (s.is_sent AND s.client = c.client AND s.number < c.number)
{% else %}
WITH reached AS (
    SELECT suspect, client, message, place
    FROM (
        SELECT f.suspect, r.*, row_number() OVER (PARTITION BY f.suspect, r.client ORDER BY r.place, r.message) AS turn
        FROM {{ ref('effects') }} f JOIN {{ ref('relevant_receipts') }} r ON r.message = f.message
        WHERE f.has_changed)
    WHERE turn = 1)
SELECT suspect, message, via, via_place, false AS has_changed FROM {{ ref('effects') }}
UNION ALL
SELECT c.suspect, c.message, r.message, r.place, true
FROM {{ ref('candidates') }} c
JOIN reached r ON r.suspect = c.suspect AND r.client = c.client AND r.place <= c.place
ANTI JOIN {{ ref('effects') }} f ON f.suspect = c.suspect AND f.message = c.message
{% endif %}

-- table inversions if any('suspects')
-- Each late message with the first earlier delivery that should have followed it, per kind of order. A message that
-- precedes itself has no causal order.
WITH inverted AS (
    SELECT l.receiver, l.id, l.place, y.id AS other, y.place AS other_place, y.turn AS other_turn, f.via, f.via_place,
        c.client AS sender, c.number AS other_number, c.place AS sent_place, s.number,
        l.place < {{ NEVER }} AND {{ slot_of('y.id') }} = {{ slot_of('l.id') }} AND y.id > l.id AS breaks_origin,
        CASE
            WHEN c.client IS NULL THEN NULL
            WHEN l.place < {{ NEVER }} AND s.client = c.client THEN if(s.number < c.number, 'fifo_sender', NULL)
            WHEN f.suspect IS NOT NULL THEN if(own.suspect IS NULL, 'causal', NULL)
            WHEN {{ n_of('l.id') }} <= {{ pick('t.stamp', slot_of('l.id')) }} THEN 'causal_stamp'
        END AS breaks
    FROM {{ ref('late') }} l
    JOIN {{ ref('suspects') }} s ON s.message = l.message
    JOIN {{ ref('candidates') }} c ON c.suspect = l.message
    JOIN {{ ref('sequences') }} y ON y.receiver = l.receiver AND y.message = c.message
    JOIN {{ ref('stamps') }} t ON t.id = y.id
    LEFT JOIN {{ ref('effects') }} f ON f.suspect = c.suspect AND f.message = c.message
    LEFT JOIN {{ ref('effects') }} own ON own.suspect = l.message AND own.message = l.message
    WHERE y.place < l.place OR (y.place = l.place AND y.turn < l.turn)),
firsts AS (
    SELECT *, row_number() OVER (PARTITION BY receiver, id, rule ORDER BY other_place, other_turn, other) AS rank
    FROM (SELECT *, breaks AS rule FROM inverted WHERE breaks IS NOT NULL
          UNION ALL SELECT *, 'fifo_origin' FROM inverted WHERE breaks_origin)),
times AS (
    SELECT client AS receiver, place, id, wall FROM {{ ref('deliveries') }}
    UNION ALL
    SELECT -1 - station, position, id, placed_at FROM {{ ref('placements') }})
SELECT i.rule, if(i.receiver < 0, NULL, i.receiver) AS client, if(i.receiver < 0, -1 - i.receiver, 0) AS station,
    i.id AS message, i.other, if(i.place = {{ NEVER }}, 0, i.place) AS place, i.other_place, min(w.wall) AS wall,
    i.via, i.via_place, i.sender, i.sent_place, i.number, i.other_number
FROM firsts i
LEFT JOIN times w ON w.receiver = i.receiver AND w.id = if(i.place = {{ NEVER }}, i.other, i.id)
    AND w.place = if(i.place = {{ NEVER }}, i.other_place, i.place)
WHERE i.rank = 1
GROUP BY ALL

-- check fifo_origin if any('inversions')
-- says {receiver} received {other} {other_place:at}, before {message} {place:at}: both of station {slot}
SELECT * FROM {{ ref('inversions') }} WHERE rule = 'fifo_origin'

-- check fifo_sender if any('inversions')
-- says {receiver} received {other} {other_place:at}, before {message} {place:at}: both of host {sender:host}, numbers {other_number} and {number}
SELECT * FROM {{ ref('inversions') }} WHERE rule = 'fifo_sender'

-- check causal if any('inversions')
-- says {receiver} received {other} {other_place:at} and {message} {place:at}; {sender:host} sent both, {message} first
SELECT * FROM {{ ref('inversions') }} WHERE rule = 'causal' AND via IS NULL

-- check causal if any('inversions')
-- says {receiver} received {other} {other_place:at} and {message} {place:at}; {sender:host}, who sent {other} at {sent_place:place}, had {message} at {via_place:place}
SELECT i.* FROM {{ ref('inversions') }} i JOIN {{ ref('entries') }} x ON x.id = i.message
WHERE i.rule = 'causal' AND i.via = x.message

-- check causal if any('inversions')
-- says {receiver} received {other} {other_place:at} and {message} {place:at}; {sender:host} had message {via:message}, sent after {message}, at {via_place:place} and sent at {sent_place:place}
SELECT i.* FROM {{ ref('inversions') }} i JOIN {{ ref('entries') }} x ON x.id = i.message
WHERE i.rule = 'causal' AND i.via <> x.message

-- check causal_stamp if any('inversions')
-- says {receiver} received {other} {other_place:at} and {message} {place:at}; only the stamp of {other} says that it came first
SELECT 'info' AS severity, * FROM {{ ref('inversions') }} WHERE rule = 'causal_stamp'

-- check history_cycle if any('suspects')
-- says logs contradict each other: {message} was sent after one of its own effects had been received; {count} messages are in such cycles
SELECT min(x.id) AS message, min_by(x.client, x.id) AS client, min_by(x.wall, x.id) AS wall, count(*) AS count
FROM {{ ref('effects') }} f JOIN {{ ref('entries') }} x ON x.id = f.message
WHERE f.suspect = f.message
HAVING count(*) > 0

-- check order_unverified if any('late')
-- says {receiver} received {count} messages, from {message} on, after others that may follow them; there are too many to examine
SELECT 'undecided' AS severity, if(receiver < 0, NULL, receiver) AS client,
    if(receiver < 0, -1 - receiver, 0) AS station,
    min(id) AS message, count(*) AS count
FROM {{ ref('late') }} ANTI JOIN {{ ref('suspects') }} USING (message)
GROUP BY receiver
