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
-- One row for each entry that needs a link to its sender's previous message (`cause`). It needs none if that is an
-- earlier entry of the same origin, because the origin's own order covers that. If the previous message was resent, the
-- link leads to the entry that the later message's origin ordered first.
SELECT id, cause
FROM (
    SELECT y.id, min_by(x.id, coalesce({{ pick('x.position', 'y.slot') }}, {{ PLACE_ZERO }} + x.slot)) AS cause
    FROM {{ ref('sends') }} s
    JOIN {{ ref('entries') }} y ON y.client = s.client AND y.number = s.number AND y.is_sent
    JOIN {{ ref('entries') }} x ON x.client = s.client AND x.number = s.previous AND x.is_sent
    GROUP BY y.id)
WHERE cause > id OR {{ slot_of('cause') }} <> {{ slot_of('id') }}

-- view links
-- One row for each link from an entry (`id`) to an entry that must precede it (`cause`): the last entry of each origin
-- that its sender had received since its previous send, the sender's previous message, and each changed component of
-- its vector timestamp. A link may occur more than once.
--
-- Each entry must also follow the previous one of its origin. Those links have no rows, because `runs` shows where a
-- station breaks them.
SELECT x.id, {{ id('k.slot', pick('c.received', 'k.slot')) }} AS cause
FROM {{ ref('causes') }} c JOIN {{ ref('entries') }} x ON x.client = c.client AND x.number = c.number AND x.is_sent
CROSS JOIN {{ all_slots('k') }}
WHERE {{ pick('c.received', 'k.slot') }} IS NOT NULL
UNION ALL
SELECT id, cause FROM {{ ref('sender_links') }}
UNION ALL
SELECT {{ id('slot', 'n') }}, {{ id('entry', 'value') }} FROM {{ ref('stamp_changes') }} WHERE value > 0

-- table unproved_stations
-- One row for each station whose order the links do not prove correct. It ordered an entry without first ordering all
-- that the entry is linked to, omitted or swapped entries of one origin, or suppressed the first entry of a message.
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

-- table unproved_clients if any('unproved_stations') or any('lowered_bases') or any('spools') or any('journals')
-- One row for each client that cannot inherit the proof of its stations' orders, so that its deliveries must be checked
-- one by one. It had a session at an unproved station, a spool or a base that went back, or it has a journal.
SELECT client
FROM {{ ref('logged_sessions') }}
WHERE size(spool) > 0 OR station IN (SELECT station FROM {{ ref('unproved_stations') }})
UNION SELECT client FROM {{ ref('lowered_bases') }}
{% if any('journals') %}UNION SELECT client FROM {{ ref('journals') }}{% endif %}

-- fixpoint pasts
-- One row for each unsettled entry, with a vector that covers at least its causal past: no entry of origin # above
-- past# precedes it.
--
-- Round 0 starts from the vector timestamps, and each further round adds the pasts of the linked entries. The
-- timestamps of a correct log already include those, so one round confirms them. Later rounds also jump to the bounds
-- found so far, which doubles the length of the chains covered.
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
-- One row for each unproved receiver and each message, with the place of its first delivery there. `receiver` is a
-- client, or -1 - slot for a station. A message that the receiver has yet to get has the place `NEVER`, so it follows
-- all others.
SELECT receiver, message, min(place) AS place, min_by(turn, place) AS turn, min_by(id, place) AS id
FROM (
    SELECT -1 - station AS receiver, message, position AS place, 0 AS turn, id
    FROM {{ ref('placements') }} SEMI JOIN {{ ref('unproved_stations') }} USING (station)
    {% if any('duplicate_events') %}
    -- An entry that repeats no other keeps its place: a station that orders it too late takes it for a duplicate.
    ANTI JOIN (
        SELECT d.station, d.id FROM {{ ref('suppressed') }} d JOIN {{ ref('entries') }} x ON x.id = d.id
        WHERE x.kind <> {{ Kind.REFUSED }} {{ 'AND x.is_resent' if not (lost or gap_ends) }}) undelivered_entries
        USING (station, id)
    {% endif %}
    WHERE scope <> {{ TO_NOBODY }} AND NOT repeats_settled
    UNION ALL
    SELECT -1 - station, message, {{ NEVER }}, 0, message
    FROM {{ ref('unordered') }} SEMI JOIN {{ ref('unproved_stations') }} USING (station)
    WHERE is_certain AND scope <> {{ TO_NOBODY }} AND NOT repeats_settled
    UNION ALL
    SELECT client, message, place, turn, id
    FROM {{ ref('ordered_deliveries') }} SEMI JOIN {{ ref('unproved_clients') }} USING (client)
    {% if any('pending') %}
    UNION ALL
    SELECT client, message, {{ NEVER }}, 0, message
    FROM {{ ref('surely_pending') }} SEMI JOIN {{ ref('unproved_clients') }} USING (client)
    {% endif %}) delivered
{% if any('aliases') or any('duplicate_events') %}
-- Each entry of a resent message that was refused is a message of its own, and they have no order.
ANTI JOIN (SELECT id FROM {{ ref('entries') }} WHERE (is_resent OR has_old_number) AND kind = {{ Kind.REFUSED }})
    refusals USING (id)
{% endif %}
GROUP BY receiver, message

-- table possibly_late if any('sequences')
-- One row for each receiver and each message that may have reached it too late, because an earlier delivery or the past
-- of one covers it. received# is the highest entry of origin # among those earlier deliveries and their pasts.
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

-- table suspects if any('possibly_late') or (any('sequences') and any('pasts', 'n <= ' ~ pick('past', 'slot')))
-- One row for each message whose real effects will be followed: it may have been delivered too late, or may be in its
-- own past. The effects that matter lie in (low#, high#] of each origin #. `cost` is the number of those entries. Only
-- the cheapest messages have a row, as far as the budget goes.
WITH highs AS (
    SELECT message, {{ each('max(received#) AS high#') }}
    FROM (
        SELECT message, {{ each('received#') }} FROM {{ ref('possibly_late') }}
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
-- One row for each suspect and each message that may be one of its effects, with that message's sender (`client`), its
-- sequence number and the place at which it was sent.
WITH spans AS (
    SELECT s.message, k.slot, {{ pick('s.low', 'k.slot') }} AS low, {{ pick('s.high', 'k.slot') }} AS high
    FROM {{ ref('suspects') }} s CROSS JOIN {{ all_slots('k') }})
SELECT DISTINCT r.message AS suspect, x.message, d.client, d.number, d.place
FROM (SELECT *, {{ buckets('low + 1', 'high') }} AS bucket FROM spans WHERE low < high) r
JOIN {{ ref('entries') }} x ON x.slot = r.slot AND {{ in_bucket('x.n', 'r.bucket') }} AND x.n > r.low AND x.n <= r.high
LEFT JOIN {{ ref('sends') }} d ON d.client = x.client AND d.number = x.number AND x.is_sent

-- table relevant_receipts
-- One row for each client and each suspect or candidate that it has received, with the place of the first delivery.
SELECT client, message, min(place) AS place
FROM {{ ref('ordered_deliveries') }}
WHERE message IN (SELECT message FROM {{ ref('candidates') }} UNION SELECT message FROM {{ ref('suspects') }})
GROUP BY client, message

-- fixpoint effects
-- One row for each suspect and each candidate (`message`) that it really precedes. Before sending the candidate, its
-- sender had received `via` at `via_place`, and `via` is the suspect or another of its effects. `via` is null for a
-- later message of the suspect's own sender. Each round follows the chains to one more host.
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
-- One row for each receiver, each message that it got too late and each ordering `rule` that this breaks. `other` is
-- the first earlier delivery that should have followed the message. `place` is 0 if the message has not arrived at all.
-- A message that precedes itself has no causal order, and is reported as `history_cycle` instead.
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
    FROM {{ ref('possibly_late') }} l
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
-- Finds two entries of one origin that a station or a host received in reverse order.
-- Example: station 1 accepts m1 from ada and then m2 from bob. Station 2 orders m2 before m1.
SELECT * FROM {{ ref('inversions') }} WHERE rule = 'fifo_origin'

-- check fifo_sender if any('inversions')
-- says {receiver} received {other} {other_place:at}, before {message} {place:at}: both of host {sender:host}, numbers {other_number} and {number}
-- Finds two messages of one sender that a station or a host received in reverse order.
-- Example: ada sends m1 at station 1, moves to station 2 and sends m2. bob receives m2 and then m1.
SELECT * FROM {{ ref('inversions') }} WHERE rule = 'fifo_sender'

-- check causal if any('inversions')
-- says {receiver} received {other} {other_place:at} and {message} {place:at}; {sender:host} sent both, {message} first
-- Finds a message that was delivered while an earlier message of the same sender was still outstanding. If the earlier
-- one has arrived since, the finding is `fifo_sender` instead.
-- Example: ada broadcasts m1 at station 1 and then m2 at station 2. bob has received m2, and m1 is still pending for
-- him.
SELECT * FROM {{ ref('inversions') }} WHERE rule = 'causal' AND via IS NULL

-- check causal if any('inversions')
-- says {receiver} received {other} {other_place:at} and {message} {place:at}; {sender:host}, who sent {other} at {sent_place:place}, had {message} at {via_place:place}
-- Finds a message that was delivered before one that its sender had received before sending it.
-- Example: bob receives ada's question and broadcasts an answer. cid receives the answer before the question.
SELECT i.* FROM {{ ref('inversions') }} i JOIN {{ ref('entries') }} x ON x.id = i.message
WHERE i.rule = 'causal' AND i.via = x.message

-- check causal if any('inversions')
-- says {receiver} received {other} {other_place:at} and {message} {place:at}; {sender:host} had message {via:message}, sent after {message}, at {via_place:place} and sent at {sent_place:place}
-- Finds a message that was delivered before one that precedes it through a chain of other messages.
-- Example: ada broadcasts m1 and then writes to bob, who reads that and broadcasts m2. cid receives m2 before m1.
SELECT i.* FROM {{ ref('inversions') }} i JOIN {{ ref('entries') }} x ON x.id = i.message
WHERE i.rule = 'causal' AND i.via <> x.message

-- check causal_stamp if any('inversions')
-- says {receiver} received {other} {other_place:at} and {message} {place:at}; only the stamp of {other} says that it came first
-- Finds, as information, two messages that were delivered against their vector timestamps although neither caused the
-- other.
-- Example: station 1 orders ada's m1 and then accepts m2 from bob, who has not received m1. cid receives m2 before m1.
SELECT 'info' AS severity, * FROM {{ ref('inversions') }} WHERE rule = 'causal_stamp'

-- check history_cycle if any('suspects')
-- says logs contradict each other: {message} was sent after one of its own effects had been received; {count} messages are in such cycles
-- Finds logs that contradict each other, because by them a message was sent after one of its own effects.
-- Example: by the logs, ada sent m1 after she had received m2, and bob sent m2 after he had received m1.
SELECT min(x.id) AS message, min_by(x.client, x.id) AS client, min_by(x.wall, x.id) AS wall, {{ total() }} AS count
FROM {{ ref('effects') }} f JOIN {{ ref('entries') }} x ON x.id = f.message
WHERE f.suspect = f.message
HAVING count(*) > 0

-- check order_unverified if any('possibly_late')
-- says {receiver} received {count} messages, from {message} on, after others that may follow them; there are too many to examine
-- Finds a lack of evidence: a receiver has messages that may be out of order, and the budget did not suffice to follow
-- their effects.
-- Example: station 2 orders 20,000 messages too late, and only the 10,000 cheapest are examined.
SELECT 'undecided' AS severity, if(receiver < 0, NULL, receiver) AS client,
    if(receiver < 0, -1 - receiver, 0) AS station,
    min(id) AS message, {{ total() }} AS count
FROM {{ with_counts(ref('possibly_late')) }} l ANTI JOIN {{ ref('suspects') }} USING (message)
GROUP BY receiver
