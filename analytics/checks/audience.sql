-- Checks that a host receives only messages that exist and are meant for it, and that a new device keeps its
-- subscriptions.
--
-- Deliveries from a station's order are derived from the audience, so only spools and journals can show another one.

-- view early_bases
-- One row for each session and origin for which the base is below the base of the host's enrolment. Such a session may
-- deliver messages from before the enrolment. Only a host's first incarnation is considered.
SELECT b.client FROM {{ ref('bases') }} b JOIN {{ ref('client_starts') }} l ON l.client = b.client
WHERE l.is_enrolled AND l.turn = 1 AND b.base < {{ pick('l.start', 'b.slot') }}

-- check not_owed if any('journals') or any('early_bases')
-- says host {host} received {message}, which was sent before it was enrolled
-- Finds a broadcast that a host received although it was sent before the host's enrolment.
-- Example: ada broadcasts m, then bob is enrolled. His first session has a base below m, and he acknowledges m.
SELECT d.client, d.station, d.id AS message, d.place, d.wall
FROM {{ ref('deliveries') }} d JOIN {{ ref('client_starts') }} l ON l.client = d.client
JOIN {{ ref('entries') }} x ON x.id = d.id
WHERE l.is_enrolled AND l.turn = 1 AND d.position > 0 AND x.kind = {{ Kind.BROADCAST }}
    AND {{ n_of('d.id') }} <= {{ pick('l.start', slot_of('d.id')) }}

-- table explicit_deliveries if any('spools') or any('journals')
-- One row for each delivery that a spool or a journal names explicitly, with the message's audience and sender. All
-- other deliveries are derived from a range of positions, so they cannot have the wrong audience.
SELECT d.*, x.scope, x.target, {{ each('x.position#') }}, x.slot, x.n, sender.host AS sender_host, c.host
FROM {{ ref('deliveries') }} d
JOIN {{ ref('clients') }} c ON c.client = d.client
LEFT JOIN {{ ref('known_entries') }} x ON x.id = d.id AND d.message IS NOT NULL
LEFT JOIN {{ ref('clients') }} sender ON sender.client = x.client
WHERE d.position < 0 OR d.station = 0

-- check invented if any('explicit_deliveries', 'message IS NULL')
-- says host {host} received {message} by station {station}, but no station has logged that message
-- Finds a delivery, in a spool or a journal, of an entry that no station has logged. It is undecided if the only copy
-- may be in a log that is missing or was lost. Just before midnight it is not reported, because the entry may be in the
-- next day's log. An entry that was lost with its station is never settled, so only the night of its delivery counts.
-- Example: bob's spool lists entry 7 of station 1, whose complete log ends with entry 5.
SELECT client, station, id AS message, place, wall,
    if({{ among(slot_of('id'), gaps_of_day | list + lost | list) }}
        OR {{ n_of('id') }} <= {{ lookup(slot_of('id'), last_unknown, 0) }}, 'undecided', 'violation') AS severity
FROM {{ ref('explicit_deliveries') }}
WHERE message IS NULL AND {{ n_of('id') }} >= {{ lookup(slot_of('id'), floor, 0) }} AND wall < {{ margin_start }}
    AND NOT ({{ among(slot_of('id'), lost) }} AND wall BETWEEN 1 AND {{ unaudited_from - margin - 1 }})

-- check below_window if floor and any('explicit_deliveries', 'message IS NULL')
-- says host {host} received {count} messages, from {message} on, which an earlier night has settled; their order cannot be checked
-- Finds a lack of evidence: a spool or a journal names messages that an earlier night has settled and did not carry for
-- this host, so their order cannot be checked. A message that `base_too_low` reports as a repeat has no order.
-- Example: Monday's night settles m and carries nothing for bob. On Tuesday, station 2 replays m from bob's spool.
SELECT 'undecided' AS severity, d.client, min_by(d.station, d.place) AS station, min_by(d.id, d.place) AS message,
    min(d.place) AS place, min_by(d.wall, d.place) AS wall, count(*) AS count
FROM {{ ref('explicit_deliveries') }} d JOIN {{ ref('logged_sessions') }} s ON s.client = d.client AND s.epoch = d.epoch
ANTI JOIN {{ ref('settled_repeats') }} r
    ON r.session = s.session AND {{ slot_of('r.message') }} = {{ slot_of('d.id') }} AND d.id <= r.message
WHERE d.message IS NULL AND {{ n_of('d.id') }} < {{ lookup(slot_of('d.id'), floor, 0) }} AND s.wall >= {{ since }}
GROUP BY d.client

-- check below_window if floor and (any('member_events', 'seg = 0 AND what <> ' ~ ENROLLED) or any('incarnations', 'turn > 1'))
-- says host {host} {what}, and the state of the previous night lacks the messages that it may have received
-- Finds a lack of evidence, for which nightly/nights.py reads earlier days again. The state has no backlog for a host
-- that has expired or left, but a station that does not know of that yet may still serve it. Nor does the state have
-- what an earlier device has acknowledged, and a new device repeats what the host's replicated floor does not cover.
-- Example: bob's old phone acknowledges m on Monday. On Tuesday, his new phone begins before m.
WITH carried AS (
    SELECT host, max_by(incarnation, wall) AS incarnation, max(wall) AS wall
    FROM {{ ref('session_events') }} WHERE seg = 0 GROUP BY host),
dropped AS (
    SELECT m.host, max(m.wall) AS wall
    FROM {{ ref('member_events') }} m LEFT JOIN carried k ON k.host = m.host
    WHERE m.seg = 0 AND m.what <> {{ ENROLLED }}
        AND (m.what = {{ LEFT }} OR k.host IS NULL OR (m.incarnation IN (0, k.incarnation) AND m.wall >= k.wall))
    GROUP BY m.host)
SELECT 'undecided' AS severity, min_by(s.client, s.wall) AS client, 'went on after its expiry or departure' AS what
FROM {{ ref('logged_sessions') }} s JOIN dropped d
    ON d.host = s.host AND s.last_wall > greatest(d.wall, {{ unaudited_from }})
GROUP BY s.host
HAVING min_by(if(s.gap AND s.wall > d.wall, 1, 0), s.wall) = 0 AND max(s.reported) > 0
{% if any('carried_last_acks') %}
UNION
SELECT 'undecided', s.client, 'has a new device that began before what the old one had acknowledged'
FROM {{ ref('sessions') }} s
JOIN {{ ref('clients') }} other ON other.host = s.host AND other.client <> s.client
JOIN {{ ref('carried_last_acks') }} m ON m.client = other.client
    AND {{ item('s.base', 'm.slot') }} < least(m.n, {{ lookup('m.slot', cuts, NEVER) }})
LEFT JOIN {{ ref('mismatched_counts') }} d ON d.client = s.client AND d.epoch = s.epoch AND d.sent > d.owed
LEFT JOIN {{ ref('acks') }} a ON a.client = s.client AND a.epoch = s.epoch AND a.cursor > 0
    AND a.wall < {{ unaudited_from }}
WHERE s.acked > 0 AND (a.client IS NULL OR d.client IS NOT NULL)
{% endif %}

-- check not_meant if any('explicit_deliveries')
-- says host {host} received {message}, which is not for it
-- Finds a delivery of another host's direct message or subscription change, or of an entry that is for no host at all.
-- Example: ada sends a direct message to bob, and cid's journal shows that cid received it.
SELECT client, station, id AS message, place, wall
FROM {{ ref('explicit_deliveries') }}
WHERE scope = {{ TO_NOBODY }} OR (scope = {{ TO_HOST }} AND target <> host)
    OR (scope = {{ TO_SENDER }} AND sender_host <> host)

-- table unsubscribed if any('explicit_deliveries', 'scope = ' ~ TO_TOPIC)
-- One row for each delivery of a topic message, in a spool or a journal, that no known subscription allowed. It
-- `is_unknown` if the host may have been subscribed all the same: no change is known on the topic, or on its wildcard,
-- and the host's subscriptions from before these logs are unknown.
WITH published AS (
    SELECT d.*, s.session, s.station AS session_station, d.n > {{ item('s.base', 'd.slot') }} AS is_uncovered
    FROM {{ with_via(ref('explicit_deliveries'), 'target') }} d
    JOIN {{ ref('logged_sessions') }} s ON s.client = d.client AND s.epoch = d.epoch
    WHERE d.scope = {{ TO_TOPIC }}
        AND (d.wall < {{ margin_start }} OR d.position < 0 OR {{ pick('d.position', 's.station') }} > 0)),
in_order AS (
    SELECT d.client, d.place, d.id, d.via, {{ pick('d.position', 'd.session_station') }} <= v.allowed AS is_allowed
    FROM published d JOIN {{ ref('subscription_ranges') }} v
        ON v.session = d.session AND v.depth = 0 AND v.topic = d.via
    WHERE d.position >= 0 AND d.is_uncovered
        AND {{ pick('d.position', 'd.session_station') }} > v.low
        AND {{ pick('d.position', 'd.session_station') }} <= v.high),
-- A spooled message follows the last change before it in the spool.
in_spool AS (
    SELECT d.client, d.place, d.id, d.via, max_by(c.is_sub, c.turn) AS is_allowed
    FROM published d
    JOIN {{ ref('spools') }} p ON p.session = d.session AND p.message = d.message
    JOIN {{ ref('session_changes') }} sc ON sc.session = d.session AND sc.topic = d.via
        AND sc.spool_position < p.position
    JOIN {{ ref('changes') }} c ON c.client = sc.client AND c.topic = sc.topic AND c.change = sc.change
    WHERE d.position < 0
    GROUP BY d.client, d.place, d.id, d.via),
-- If no change precedes it in the spool, the earlier session that spooled it decides, and its SUB must not have ended
-- since.
origins AS (
    SELECT d.client, d.place, d.id, d.message, d.epoch, d.via, max(s.session) AS session
    FROM published d
    ANTI JOIN in_spool w ON w.client = d.client AND w.place = d.place AND w.id = d.id AND w.via = d.via
    JOIN {{ ref('deciding_sessions') }} p ON p.client = d.client AND p.message = d.message
    JOIN {{ ref('logged_sessions') }} s ON s.client = d.client AND s.seen AND s.session < d.session
        AND s.session <= p.session
    WHERE d.position < 0
    GROUP BY d.client, d.place, d.id, d.message, d.epoch, d.via),
at_origin AS (
    SELECT d.client, d.place, d.id, d.via, {{ pick('m.position', 'v.station') }} <= v.allowed
        {% if any('subscription_ends') %}
        AND coalesce(x.final_epoch > d.epoch OR (x.final_epoch = d.epoch AND x.final_cursor > {{ BEFORE }}), true)
        {% endif %} AS is_allowed
    FROM origins d
    JOIN {{ ref('messages') }} m ON m.message = d.message
    JOIN {{ ref('subscription_ranges') }} v ON v.session = d.session AND v.topic = d.via
    {% if any('subscription_ends') %}LEFT
    JOIN {{ ref('subscription_ends') }} x ON x.client = v.client AND x.topic = v.topic
    AND x.change = v.change{% endif %}
    WHERE {{ pick('m.position', 'v.station') }} > v.low AND {{ pick('m.position', 'v.station') }} <= v.high),
decisions AS (
    SELECT client, place, id, bool_or(is_allowed) AS is_allowed, count(DISTINCT via) AS decided
    FROM (SELECT * FROM in_order UNION ALL SELECT * FROM in_spool UNION ALL SELECT * FROM at_origin)
    GROUP BY client, place, id),
histories AS (SELECT client, min_by(previous_epoch, session) <> 0 AS begins_late
    FROM {{ ref('logged_sessions') }} GROUP BY client)
SELECT d.client, d.station, d.id AS message, d.place, d.wall, d.target AS topic,
    coalesce(r.decided, 0) < if({{ wildcard_of('d.target') }} IS NULL, 1, 2)
        AND {{ 'h.begins_late' if has_subscriptions else 'true' }} AS is_unknown
FROM published d
JOIN histories h ON h.client = d.client
LEFT JOIN decisions r ON r.client = d.client AND r.place = d.place AND r.id = d.id
WHERE d.via = d.target AND NOT coalesce(r.is_allowed, false)

-- check not_subscribed if any('unsubscribed')
-- says host {host} received {message} on {topic:topic} at {place:place} ({station:source}), where it was not subscribed to it
-- Finds a topic message that a host received while it was not subscribed to the topic.
-- Example: bob unsubscribes from news, ada then publishes m on news, and bob's journal has m.
SELECT * FROM {{ ref('unsubscribed') }} WHERE NOT is_unknown

-- check subscription_unknown if any('unsubscribed')
-- says host {host} received {message} on {topic:topic} at {place:place} ({station:source}), and its earlier subscriptions are unknown
-- Finds a lack of evidence: a host received a topic message, and may have subscribed before the logs begin.
-- Example: the logs begin with bob's fifth session, and show no SUB of his. His journal has ada's message on news.
SELECT 'undecided' AS severity, * FROM {{ ref('unsubscribed') }} WHERE is_unknown

-- check inheritance_differs if any('inheritances', 'former <> 0') and any('changes')
-- says the new device of host {host} {difference} on {topic:topic}, according to station {station}
-- Finds a new device that lacks a subscription of the former one, or has one that the former one had cancelled. What
-- counts is the former device's last change on the topic that the station had ordered when it wrote the JOIN entry. A
-- subscription that a station has or may have ended need not be inherited. The joins of releases up to 0.6.0 have no
-- `inherited` event, and need not inherit anything.
-- Example: bob subscribes to news and reinstalls his app, and no `subscribed` event follows the `inherited` event.
WITH last_changes AS (
    SELECT i.client, i.host, i.incarnation, i.station, i.wall, f.client AS former, c.topic,
        max_by(c.change, c.turn) AS change, max_by(c.is_sub, c.turn) AS is_sub, bool_or(c.is_contested) AS is_contested,
        bool_or(array_contains(i.ended_topics, c.topic)) AS has_ended
    FROM {{ ref('inheritances') }} i
    JOIN {{ ref('clients') }} f ON f.host = i.host AND f.incarnation = i.former
    JOIN {{ ref('changes') }} c ON c.client = f.client
    JOIN {{ ref('change_ids') }} k ON k.client = c.client AND k.topic = c.topic AND k.change = c.change
    WHERE i.former <> 0 AND i.wall >= {{ unaudited_from }}
        AND {{ n_of('k.id') }} <= {{ item('i.delivered', slot_of('k.id')) }}
    GROUP BY i.client, i.host, i.incarnation, i.station, i.wall, f.client, c.topic)
SELECT DISTINCT c.client, c.station, c.change AS message, c.wall, c.topic,
    if(c.is_sub, 'lacks the subscription', 'has a cancelled subscription') AS difference,
    '{{ 'undecided' if gap_ends or lost else 'violation' }}' AS severity
FROM last_changes c
LEFT JOIN {{ ref('subscribed_events') }} s
    ON s.host = c.host AND s.incarnation = c.incarnation AND s.topic = c.topic AND s.station = c.station AND s.seg <> 0
{% if any('logged_ends') %}
ANTI JOIN {{ ref('logged_ends') }} e ON e.client = c.former AND NOT e.is_seen AND e.topic IN (0, c.topic)
{% endif %}
{% if any('subscription_ends') %}
ANTI JOIN {{ ref('subscription_ends') }} x ON x.client = c.former AND x.topic = c.topic AND x.change = c.change
{% endif %}
WHERE c.is_sub = (s.host IS NULL) AND NOT c.has_ended AND NOT c.is_contested
