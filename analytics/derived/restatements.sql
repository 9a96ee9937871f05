-- What stations have restated, and the events that a run adopts from that (see restatements.py).
--
-- A repair is the first restatement after a gap in a log, or after a night whose state lacks something. A table
-- `adopted_EVENT` has the events that are missing, with the columns of `EVENT_events`. Nothing that a log shows is
-- replaced.

-- view restatements
-- One row for each complete restatement in the logs. `first_event` and `last_event` delimit it in its station's log,
-- and delivered# is the last entry of origin # that the station had ordered when it began. It `is_repair` if it is the
-- first after a gap. `backdated` is a time before it began, which the events that are adopted from it get.
SELECT *
FROM (VALUES (CAST(0 AS BIGINT), CAST(0 AS BIGINT), CAST(0 AS BIGINT), CAST(0 AS BIGINT), CAST(0 AS BIGINT), false,
    {{ each('CAST(0 AS BIGINT)') }})
    {% for r in restatements %}
    , ({{ r.station }}, {{ r.first_event }}, {{ r.last_event }}, {{ r.wall }}, {{ r.backdated }},
        {{ r in repairs }}{% for slot in slots %}, {{ r.ordered.get(slot, 0) }}{% endfor %})
    {% endfor %}) AS listed (station, first_event, last_event, wall, backdated, is_repair, {{ each('delivered#') }})
WHERE station > 0

-- view restated_hosts
-- One row for each host in each complete restatement, with the state that the station reports for it.
SELECT x.*, r.first_event, r.backdated, r.is_repair, {{ each('r.delivered#') }}
FROM {{ ref('restated_host_events') }} x JOIN {{ ref('restatements') }} r
    ON r.station = x.station AND shiftleft(x.seg, 31) + x.off BETWEEN r.first_event AND r.last_event

-- table missing_from_state if floor and restatements and (ignored_later_subs or not repairs)
-- One row for each host (`topic` 0) and each subscription that all stations restate today, but that the previous
-- night's state lacks although no gap in a log explains that. (`slot`, `n`) is the SUB, which an earlier night has
-- settled. A station that does not know the host's carried session yet may still have a subscription that has ended.
--
-- Version 0.4.0 kept a SUB that followed the notice of a gap, but ignored it while that session was carried. Such a SUB
-- has a row too, so that the report names the days on which it was not checked.
WITH carried AS (
    SELECT host, incarnation, min(epoch) AS epoch FROM {{ ref('session_events') }} WHERE seg = 0
    GROUP BY host, incarnation),
earliest AS (
    SELECT station, min(first_event) AS first_event FROM {{ ref('restatements') }} WHERE wall >= {{ since }}
    GROUP BY station),
today AS (
    SELECT *, count(*) OVER (PARTITION BY host) AS stations
    FROM {{ ref('restated_hosts') }} SEMI JOIN earliest USING (station, first_event)),
known_hosts AS (SELECT host FROM {{ ref('member_events') }} UNION SELECT host FROM {{ ref('session_events') }})
SELECT host, max(incarnation) AS incarnation, 0 AS topic, 0 AS slot, 0 AS n
FROM today ANTI JOIN known_hosts USING (host)
WHERE {{ not repairs }}
GROUP BY host
HAVING bool_and(what = {{ ENROLLED }}) AND count(*) = (SELECT count(*) FROM earliest)
{% if any('restated_sub_events') %}
UNION ALL
SELECT h.host, h.incarnation, x.topic, x.slot, x.n
FROM today h
JOIN {{ ref('restated_sub_events') }} x ON x.station = h.station AND x.host = h.host AND x.position = h.position
LEFT JOIN carried k ON k.host = h.host AND k.incarnation = h.incarnation
-- Subscriptions are matched by topic, because a SUB that was resent has several ids.
LEFT JOIN (
    SELECT c.host, c.incarnation, c.topic, bool_and(g.host IS NOT NULL) AS was_ignored
    FROM {{ ref('named_changes') }} c
    LEFT JOIN (
        SELECT s.host, s.incarnation, s.base FROM {{ ref('session_events') }} s
        LEFT JOIN {{ ref('ended_events') }} e
            ON e.host = s.host AND e.incarnation = s.incarnation AND e.epoch = s.epoch AND e.slot = 0
        WHERE {{ ignored_later_subs }} AND s.seg = 0 AND ((s.gap <> 0 AND {{ not lost }}) OR e.host IS NOT NULL)) g
        ON g.host = c.host AND g.incarnation = c.incarnation AND c.number = 0 AND c.n > {{ item('g.base', 'c.slot') }}
    WHERE c.is_sub AND c.n < {{ lookup('c.slot', floor, 0) }}
    GROUP BY c.host, c.incarnation, c.topic) known
    ON known.host = x.host AND known.incarnation = x.incarnation AND known.topic = x.topic
WHERE x.ended = 0 AND h.what = {{ ENROLLED }} AND x.n < {{ lookup('x.slot', floor, 0) }}
    AND coalesce(known.was_ignored, {{ not repairs }})
GROUP BY h.host, h.incarnation, x.topic, x.slot, x.n
HAVING count(DISTINCT h.station) = max(h.stations) AND max(h.epoch) >= coalesce(max(k.epoch), 0)
{% endif %}

-- table repaired_hosts
-- One row for each host in each repair. A host's row with `turn` 1 is its most recent. Every station orders every
-- entry, so the positions of different stations show which row that is. If the repairs follow no gap, only the hosts
-- of `missing_from_state` have rows.
SELECT *, row_number() OVER (PARTITION BY host ORDER BY position DESC, station, first_event) AS turn
FROM {{ ref('restated_hosts') }}
{% if repairs_only_state %}SEMI JOIN {{ ref('missing_from_state') }} USING (host){% endif %}
WHERE is_repair

-- query repaired_incarnations
-- One row for each incarnation of which a repair knows no session. Its BIND or JOIN entry may be in the gap, and no
-- adopted event names it, so the roster takes it from here.
SELECT DISTINCT host, incarnation FROM {{ ref('repaired_hosts') }} WHERE incarnation <> 0 AND epoch = 0

-- table unlogged_sessions
-- One row for each session that a repair shows and whose start is in no log.
--
-- A session that a successor has taken over keeps the positions of the retired station, so it counts as that station's.
-- No station has a record of a session at a lost station, so the host's replicated state stands in for one. The session
-- of a replaced incarnation is dated before that of the newest, so that the incarnations keep their order.
WITH restated AS (
    SELECT x.file,
        if(h.epoch = x.epoch AND h.incarnation = x.incarnation AND {{ among('h.home', restated_ends) }}, h.home,
            x.station) AS station,
        x.seg, x.off, r.backdated - if(h.incarnation = x.incarnation, 0, 1) AS wall, x.host, x.incarnation, x.epoch,
        x.cursor, x.confirmed, x.tokens, x.base, x.acked
    FROM {{ ref('restated_session_events') }} x
    JOIN {{ ref('restatements') }} r
        ON r.station = x.station AND shiftleft(x.seg, 31) + x.off BETWEEN r.first_event AND r.last_event
    JOIN {{ ref('repaired_hosts') }} h ON h.host = x.host AND h.turn = 1
    WHERE r.is_repair),
unlogged AS (
    SELECT x.* FROM restated x
    ANTI JOIN {{ ref('session_events') }} s ON s.host = x.host AND s.incarnation = x.incarnation AND s.epoch = x.epoch
    UNION ALL
    SELECT h.file, h.home, h.seg, h.off, h.backdated, h.host, h.incarnation, h.epoch, -1, 1, 0, h.passed, h.passed
    FROM {{ ref('repaired_hosts') }} h
    ANTI JOIN (
        SELECT host, incarnation, epoch FROM restated
        UNION ALL
        SELECT host, incarnation, epoch FROM {{ ref('session_events') }}) s
        ON s.host = h.host AND s.incarnation = h.incarnation AND s.epoch <= h.epoch
    WHERE h.turn = 1 AND h.epoch > 0 AND h.what = {{ ENROLLED }} AND {{ among('h.home', restated_ends) }})
SELECT *
FROM (
    SELECT *, row_number() OVER (PARTITION BY host, incarnation, epoch ORDER BY wall, file, off) AS turn FROM unlogged)
WHERE turn = 1

-- table adopted_session
-- One row for each session whose start only a repair shows, as a `session` event. Its previous session is in no log, so
-- what its base covers counts as unchecked and never as delivered.
SELECT file, station, seg, off, wall, host, incarnation, epoch, -1 AS opening, {{ UNKNOWN_EPOCH }} AS previous_epoch,
    0 AS cursor, 0 AS gap, base, spool
FROM {{ ref('unlogged_sessions') }} CROSS JOIN (SELECT collect_list(CAST(NULL AS BIGINT)) AS spool) no_spool

-- table adopted_resumed
-- One row for each adopted session of a host that uses resume tokens, as a `resumed` event.
SELECT file, station, seg, off, wall, host, incarnation, epoch, 0 AS alone, acked
FROM {{ ref('unlogged_sessions') }} WHERE tokens <> 0

-- table adopted_ack
-- One row for each adopted session whose WELCOME the host has received, as an `ack` event for the restated position.
-- There is no row if the logs have an acknowledgement of that session at or below that position.
SELECT s.file, s.station, s.seg, s.off, s.wall, s.host, s.incarnation, s.epoch, s.cursor,
    CAST(-1 AS BIGINT) AS span, CAST(0 AS BIGINT) AS count, CAST(0 AS BIGINT) AS digest
FROM {{ ref('unlogged_sessions') }} s
ANTI JOIN {{ ref('ack_events') }} a
    ON a.host = s.host AND a.incarnation = s.incarnation AND a.epoch = s.epoch AND a.cursor <= s.cursor
WHERE s.confirmed <> 0

-- view hosts_ended_in_transit
-- One row for each host whose expiry or departure a gap may hide although the repair does not show it. A station logs
-- either when it decides it, but restates it only once the entry that publishes it is ordered. The row is from the
-- first restatement that shows it. Those after the first one that has all such entries of the gap are not believed.
-- The host may also have moved to that station in the gap, so that only the later restatement names it as its home.
WITH in_transit AS (
    SELECT r.station, r.wall, max(x.n) AS n
    FROM {{ ref('restatements') }} r
    JOIN {{ ref('order_events') }} x ON x.slot = r.station AND x.n > {{ pick('r.delivered', 'r.station') }}
    WHERE r.is_repair AND NOT {{ among('r.station', intact) }} AND x.hlc <= r.backdated
        AND x.kind IN ({{ Kind.LEAVE }}, {{ Kind.PROGRESS }})
    GROUP BY r.station, r.wall),
later AS (
    SELECT h.*, (h.what > k.what OR h.life > k.life) AND (t.station IN (k.home, h.home) OR k.epoch = 0) AS has_ended,
        min(if({{ pick('h.delivered', 't.station') }} >= t.n, h.wall, {{ NEVER }}))
            OVER (PARTITION BY h.host, t.station) AS all_ordered_at
    FROM {{ ref('repaired_hosts') }} k
    CROSS JOIN in_transit t
    JOIN {{ ref('restated_hosts') }} h ON h.host = k.host AND h.wall >= t.wall
    WHERE k.turn = 1)
SELECT *
FROM (
    SELECT *, row_number() OVER (PARTITION BY host ORDER BY wall, station) AS turn
    FROM later WHERE has_ended AND wall <= all_ordered_at)
WHERE turn = 1

-- table adopted_member
-- One row for each enrolment, expiry or departure of a host that a repair shows and the logs lack, as a `member` event.
--
-- The first branch adopts enrolments. A host with a session needs none, because its messages are those beyond that
-- session's base.
--
-- The second branch adopts expiries and departures. An expiry from which the host has returned is dated before all its
-- sessions, because it only explains the notice of a gap. A logged expiry that a session has followed is not the one
-- that is restated. The station of a host's last session decides its expiry, so a gap cannot hide an expiry if intact
-- logs have every attempt of the host to attach (`fully_logged`).
WITH latest AS (SELECT * FROM {{ ref('repaired_hosts') }} WHERE turn = 1),
fully_logged AS (
    SELECT host, min(incarnation) AS incarnation, max(epoch) AS epoch
    FROM {{ ref('session_events') }}
    GROUP BY host
    HAVING bool_and({{ among('station', intact) }}) AND min(incarnation) = max(incarnation)
        AND bool_or(seg = 0 OR (epoch = 1 AND gap = 0)) AND count(DISTINCT epoch) > max(epoch) - min(epoch)),
attended AS (
    SELECT host, incarnation, epoch, wall FROM {{ ref('session_events') }}
    UNION ALL
    SELECT host, incarnation, epoch, wall FROM {{ ref('unlogged_sessions') }})
SELECT h.file, h.station, h.seg, h.off, h.backdated AS wall, h.host, 0 AS incarnation, {{ ENROLLED }} AS what,
    h.passed AS base
FROM latest h
ANTI JOIN {{ ref('member_events') }} m ON m.host = h.host AND m.what = {{ ENROLLED }}
ANTI JOIN attended s ON s.host = h.host AND (s.wall <= h.wall OR (s.incarnation = h.incarnation AND s.epoch <= h.epoch))
WHERE h.what = {{ ENROLLED }}
UNION ALL
SELECT DISTINCT h.file, h.station, h.seg, h.off, if(h.what = {{ ENROLLED }}, 0, h.backdated), h.host, h.incarnation,
    greatest(h.what, {{ EXPIRED }}), h.passed
FROM (
    {% set columns = 'file, station, seg, off, backdated, host, incarnation, what, life, epoch, home, passed' %}
    SELECT {{ columns }} FROM latest
    {% if not repairs_only_state %}
    UNION ALL SELECT {{ columns }} FROM {{ ref('hosts_ended_in_transit') }}
    {% endif %}) h
LEFT JOIN attended s
    ON s.host = h.host AND s.incarnation = h.incarnation AND s.epoch = h.epoch AND h.what = {{ EXPIRED }}
ANTI JOIN {{ ref('member_events') }} m
    ON m.host = h.host AND m.incarnation = h.incarnation AND m.what = greatest(h.what, {{ EXPIRED }})
    AND m.wall >= coalesce(s.wall, 0)
ANTI JOIN fully_logged w ON w.host = h.host AND w.incarnation = h.incarnation AND w.epoch >= h.epoch
    AND h.what <> {{ LEFT }} AND {{ among('h.home', intact) }}
WHERE h.what <> {{ ENROLLED }} OR h.life > 0

-- table named_changes
-- One row for each change of a subscription (SUB, UNSUB or NOSUB) that the logs or the carried state name. A SUB from a
-- `subscribed` event gets the sequence number 0, so that it precedes the changes that are read from the logs.
SELECT DISTINCT host, incarnation, addressee AS topic, slot, n, number, kind = {{ Kind.SUB }} AS is_sub
FROM {{ ref('order_events') }} WHERE {{ among('kind', SUBSCRIPTION_KINDS) }}
UNION
SELECT host, incarnation, topic, slot, n, 0, true FROM {{ ref('subscribed_events') }}
{% if any('carried_entries') %}
UNION
SELECT host, incarnation, addressee, {{ slot_of('id') }}, {{ n_of('id') }}, number, kind = {{ Kind.SUB }}
FROM {{ ref('carried_entries') }} WHERE {{ among('kind', SUBSCRIPTION_KINDS) }}
{% endif %}

-- table unlogged_subs
-- One row for each subscription that a repair shows as in force, and whose SUB neither the logs nor the carried state
-- name. Its own sequence number is unknown, but it is the host's last change on that topic up to the host's message
-- `number`.
SELECT *
FROM (
    SELECT x.file, x.station, x.seg, x.off, h.backdated AS wall, x.host, x.incarnation, x.topic, x.slot, x.n, h.number,
        row_number() OVER (PARTITION BY x.host, x.incarnation, x.topic, x.slot, x.n ORDER BY h.number, x.file, x.off)
            AS turn
    FROM {{ ref('restated_sub_events') }} x
    JOIN {{ ref('repaired_hosts') }} h ON h.station = x.station AND h.host = x.host AND h.position = x.position
    ANTI JOIN {{ ref('named_changes') }} c
        ON c.host = x.host AND c.incarnation = x.incarnation AND c.slot = x.slot AND c.n = x.n
    WHERE x.ended = 0)
WHERE turn = 1

-- table adopted_subscribed
-- One row for each subscription that only a repair shows, as a `subscribed` event.
SELECT file, station, seg, off, wall, host, incarnation, topic, slot, n FROM {{ ref('unlogged_subs') }}

-- table adopted_ended
-- One row for each known SUB that a repair omits although its station had ordered it, as an `ended` event. Such a
-- subscription has ended in the gap, at an unknown position. If the host has left, the group may not know of its last
-- session, so the end is placed in the last one that is logged.
--
-- There is no row if a later change or a logged end explains the omission. Nor is there one if the host's own station,
-- which would log the end, still restates the subscription, or if all the host's sessions are in intact logs
-- (`fully_logged`), so that no gap can hide the end. A carried session needs no predecessor, even if it is read again.
WITH fully_logged AS (
    SELECT s.host, s.incarnation, max(s.epoch) AS epoch
    FROM {{ ref('session_events') }} s
    LEFT JOIN {{ ref('session_events') }} p
        ON p.host = s.host AND p.incarnation = s.incarnation AND p.epoch = s.previous_epoch
    GROUP BY s.host, s.incarnation
    HAVING bool_and({{ among('s.station', intact) }})
        AND max(if(s.previous_epoch <> 0 AND p.epoch IS NULL, s.epoch, 0)) <= max(if(s.seg = 0, s.epoch, 0))),
known AS (
    SELECT * FROM {{ ref('named_changes') }}
    UNION ALL
    SELECT host, incarnation, topic, slot, n, number, true FROM {{ ref('unlogged_subs') }}),
omitted AS (
    SELECT h.file, h.station, h.seg, h.off, h.host, h.incarnation, c.topic, c.slot, c.n,
        greatest(h.epoch, s.epoch) AS epoch,
        row_number() OVER (PARTITION BY h.host, h.incarnation, c.slot, c.n ORDER BY h.turn DESC) AS turn
    FROM {{ ref('repaired_hosts') }} h
    JOIN known c ON c.host = h.host AND c.incarnation = h.incarnation AND c.is_sub
    LEFT JOIN (SELECT host, incarnation, max(epoch) AS epoch FROM {{ ref('session_events') }} GROUP BY host,
        incarnation) s
        ON s.host = h.host AND s.incarnation = h.incarnation AND h.what = {{ LEFT }}
    ANTI JOIN fully_logged w ON w.host = h.host AND w.incarnation = h.incarnation AND w.epoch >= h.epoch
    ANTI JOIN known later ON later.host = c.host AND later.incarnation = c.incarnation AND later.topic = c.topic
        AND later.number > c.number AND later.number <= h.number
    ANTI JOIN {{ ref('ended_events') }} e
        ON e.host = c.host AND e.incarnation = c.incarnation AND e.slot = c.slot AND e.n = c.n
    ANTI JOIN {{ ref('restated_sub_events') }} x ON x.host = h.host AND x.topic = c.topic AND x.ended = 0
        AND if(x.station = h.station, x.position = h.position,
            x.station = h.home AND x.wall >= h.backdated AND x.slot = c.slot AND x.n = c.n)
    WHERE c.n <= {{ pick('h.delivered', 'c.slot') }})
SELECT file, station, seg, off, 0 AS wall, host, incarnation, topic, slot, n, epoch, {{ BEFORE + 1 }} AS cursor,
    {{ PLACE_ZERO - 1 }} AS last
FROM omitted WHERE turn = 1

-- table adopted_closed
-- One row for each repair and each station that has ended according to it but not according to the logs, as a `closed`
-- event.
SELECT 0 AS file, station, 0 AS seg, 0 AS off, wall, slot, heir, cut
FROM (VALUES (0, 0, 0, 0, 0)
    {% for r in repairs %}{% for slot, (heir, cut) in r.closed.items() if slot not in cuts %}
    , ({{ r.station }}, {{ r.backdated }}, {{ slot }}, {{ heir }}, {{ cut }})
    {% endfor %}{% endfor %}) AS listed (station, wall, slot, heir, cut)
WHERE station > 0

-- view restated_numbers
-- One row for each client in a repair, with the sequence number of its last message. All repairs know its messages up
-- to `lowest`, and some repair knows those up to `highest`. These messages may be in no log.
SELECT c.client, min(h.number) AS lowest, max(h.number) AS highest
FROM {{ ref('repaired_hosts') }} h JOIN {{ ref('clients') }} c ON c.host = h.host AND c.incarnation = h.incarnation
GROUP BY c.client

-- view unlogged_repeats if repairs and any('duplicate_events')
-- One row for each entry that a station marked as a duplicate, and whose message's first entry is in no log although a
-- repair covers its sequence number. Such an entry counts like the repetition of a settled message.
SELECT f.id
FROM {{ ref('facts') }} f
SEMI JOIN {{ ref('suppressed') }} d ON d.id = f.id
ANTI JOIN {{ ref('aliases') }} a ON a.id = f.id AND a.is_delivered
SEMI JOIN {{ ref('repaired_hosts') }} h ON h.host = f.host AND h.incarnation = f.incarnation AND f.number <= h.number
