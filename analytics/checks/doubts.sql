-- What the gaps in the stations' logs leave in doubt about hosts.
--
-- `doubts` has the night's gaps, whose `client` is null, and the rows about hosts that were carried (see doubts.py).
-- "The day" includes the days before it whose nights were skipped.

-- view log_gaps
-- One row for each gap in a station's log. Only a message that was sent up to `horizon` can have been delivered in the
-- gap. That is the gap's end plus a margin for the differences between clocks. `gap_start` is 0 if it is unknown.
SELECT *, least(gap_end, {{ NEVER - margin }}) + {{ margin }} AS horizon, cause = 'log_lost' AS is_lost
FROM {{ ref('doubts') }} WHERE client IS NULL

-- table sessions_after_gaps if any('doubts')
-- One row for each session whose predecessor is in no log or belongs to an earlier incarnation, and each gap that may
-- hide that predecessor. The hidden session can have delivered messages that were sent up to `horizon`. If the gap's
-- station is still running, that session may have gone on after the gap, until the next restatement. No session
-- precedes its host's ENROL entry, and no gap hides the predecessor of a session that began before it.
WITH breaks AS (
    SELECT s.session, s.client, s.epoch, s.previous_epoch, s.wall, coalesce(max(p.wall), min(e.sent_at)) AS last_known
    FROM {{ ref('logged_sessions') }} s
    SEMI JOIN {{ ref('sessions_with_unknown_past') }} o ON o.session = s.session AND o.former IS NULL
    LEFT JOIN {{ ref('logged_sessions') }} p
        ON p.host = s.host AND p.seen AND if(p.client = s.client, p.epoch < s.epoch, p.wall < s.wall)
    LEFT JOIN (
        SELECT c.host, x.sent_at FROM {{ ref('entries') }} x JOIN {{ ref('clients') }} c ON c.client = x.client
        WHERE x.kind = {{ Kind.ENROL }}) e ON e.host = s.host
    WHERE s.previous_epoch = 0 OR NOT s.follows_settled
    GROUP BY s.session, s.client, s.epoch, s.previous_epoch, s.wall)
SELECT b.session, b.client, b.epoch, b.wall, g.doubt, g.station, g.affects_day,
    CASE
        WHEN g.is_lost OR b.previous_epoch = 0 THEN g.horizon
        WHEN g.restated_at > 0 THEN greatest(g.horizon, g.restated_at + {{ margin }})
        ELSE {{ NEVER }}
    END AS horizon
FROM breaks b JOIN {{ ref('log_gaps') }} g
    ON coalesce(b.last_known, 0) <= g.horizon AND b.wall + {{ margin }} >= g.gap_start

-- table sessions_crossing_gaps if any('doubts')
-- One row for each session that acknowledged positions during the day which may lie in or before a gap in its station's
-- order. If its earlier acknowledgements are in that gap, a restatement may show how far it had come. `base` is then
-- the restated one, and otherwise the session's own. The host's next HELLO counts as an acknowledgement, unless it may
-- only repeat one that is in the gap.
WITH progress AS (
    SELECT client, epoch, max(if(wall < {{ unaudited_from }}, greatest(cursor, 0), 0)) AS low, max(cursor) AS high,
        max(if(is_hello, 0, cursor)) AS high_before_hello,
        min(if(wall >= {{ unaudited_from }}, cursor, NULL)) AS first_of_day
    FROM {{ ref('acks') }} GROUP BY client, epoch),
restated AS (
    SELECT p.client, p.epoch, r.station, max(r.cursor) AS low, max_by(r.base, shiftleft(r.seg, 31) + r.off) AS base
    FROM {{ ref('restated_session_events') }} r
    JOIN {{ ref('clients') }} c ON c.host = r.host AND c.incarnation = r.incarnation
    JOIN progress p ON p.client = c.client AND p.epoch = r.epoch
    WHERE r.cursor < p.first_of_day OR r.wall < {{ unaudited_from }}
    GROUP BY p.client, p.epoch, r.station),
last_hidden AS (
    SELECT station, max(if(next_position = 0, {{ NEVER }}, next_position - 1)) AS position,
        max(gap_end) AS gap_end
    FROM {{ ref('log_gaps') }} GROUP BY station)
SELECT s.session, s.client, coalesce(r.base, s.base) AS base
FROM {{ ref('logged_sessions') }} s
JOIN progress p ON p.client = s.client AND p.epoch = s.epoch
LEFT JOIN restated r ON r.client = s.client AND r.epoch = s.epoch AND r.station = s.station
LEFT JOIN last_hidden g ON g.station = s.station
WHERE greatest(p.low, r.low) < coalesce(g.position, 1) AND NOT {{ among('s.station', lost) }}
    AND greatest(p.low, r.low) < if(r.low IS NULL AND s.wall <= g.gap_end, p.high_before_hello, p.high)

-- view last_reports
-- One row for each session whose final position the host itself reported when it began the next one, at the time
-- `wall`. The session has delivered nothing that was sent after `idle_from`, unless the host's resume `token` covers
-- it. An adopted session is left out if it has only the adopted acknowledgement, whose time is not the true one.
WITH chain AS (
    SELECT *, lead(session) OVER (PARTITION BY client ORDER BY session) AS successor
    FROM {{ ref('logged_sessions') }} WHERE seen)
SELECT s.session, t.wall, if(s.given > 0, a.wall + {{ margin }}, 0) AS idle_from,
    if(r.client IS NULL, NULL, coalesce(r.given, t.base)) AS token
FROM chain s
JOIN {{ ref('logged_sessions') }} t ON t.session = s.successor AND t.previous_epoch = s.epoch AND t.cursor = s.given
JOIN {{ ref('acks') }} a ON a.client = s.client AND a.epoch = s.epoch AND a.cursor = s.given
LEFT JOIN {{ ref('resumptions') }} r ON r.client = t.client AND r.epoch = t.epoch AND r.station = t.station
WHERE NOT t.gap AND (s.given <= 0 OR s.previous_epoch <> {{ UNKNOWN_EPOCH }} OR a.wall > s.wall)

-- view unplaced_topic_messages if any('deciding_sessions')
-- One row for each client and each topic message that it passes as a possible subscriber, if a gap in the log of its
-- station hides the message's position. Without the position, the audit cannot tell whether the subscription applied.
SELECT DISTINCT p.client, p.message
FROM {{ ref('deciding_sessions') }} p
JOIN {{ with_via(ref('messages'), 'addressee', any('wildcards')) }} m ON m.message = p.message
JOIN {{ ref('subscription_ranges') }} v
    ON v.session = p.session AND v.topic = m.via AND v.depth = 0 AND v.allowed > v.low
WHERE m.scope = {{ TO_TOPIC }} AND m.is_within_cut AND {{ pick('m.position', 'v.station') }} IS NULL
    AND {{ in_gap('v.station', 'm.sent_at') }} AND NOT {{ among('v.station', lost) }}

-- table doubtful_messages if any('doubts') and (any('undelivered') or any('unplaced_topic_messages'))
-- One row for each client and each message that no log shows as delivered, but that the client may have received in a
-- gap (`doubt`). Mostly, the log of the station that had to deliver it lacks its position, or a session covers it whose
-- predecessor is in a gap. The sessions of the client's earlier devices count too. The row `affects_day` if the
-- delivery may have happened during the day.
--
-- A gap does not excuse a message that the host's own report rules out (`is_denied`). A topic message stays in doubt
-- even then, because the gap may also hide a change of the subscription. Nor does a gap hide the position of a message
-- that its station had yet to order at the restatement after it.
WITH unproved AS (
    SELECT client, message, outcome FROM {{ ref('undelivered') }} WHERE outcome IN ('pending', 'missing', 'unverified')
    UNION ALL
    SELECT client, message, 'unplaced'
    FROM {{ ref('unplaced_topic_messages') }} ANTI JOIN {{ ref('undelivered') }} USING (client, message)),
placed AS (
    SELECT u.client, u.message, u.outcome, u.outcome IN ('missing', 'unverified') AS is_passed,
        x.scope IN ({{ TO_ALL }}, {{ TO_HOST }}) AS is_unconditional,
        x.slot, x.n, least({{ each('x.wall#') }}, x.sent_at) AS sent_at,
        x.wall, {{ each('x.position#') }}
    FROM unproved u JOIN {{ ref('known_entries') }} x ON x.message = u.message),
due AS (
    SELECT c.*, b.session, b.station, r.wall AS left_at,
        coalesce(c.outcome <> 'pending' AND c.sent_at > r.idle_from AND c.n > {{ item('r.token', 'c.slot') }}, false)
            AS is_denied,
        max(if(b.seen, b.session, 0)) OVER (PARTITION BY c.client, b.client, c.slot, c.n) AS last_seen
    FROM placed c
    JOIN {{ ref('lineage') }} l ON l.client = c.client
    JOIN {{ ref('bases') }} b ON b.client = l.ancestor AND b.slot = c.slot AND b.final_base < c.n
    LEFT JOIN {{ ref('last_reports') }} r ON r.session = b.session),
explained AS (
    SELECT d.client, d.message, g.doubt, g.affects_day OR t.session IS NOT NULL
        OR (d.is_passed AND d.sent_at >= {{ unaudited_from }})
        OR (d.is_denied AND d.left_at >= {{ unaudited_from }}) AS affects_day, d.outcome, false AS is_fallback
    FROM due d
    JOIN {{ ref('log_gaps') }} g ON g.station = d.station AND d.sent_at <= g.horizon
    ANTI JOIN {{ ref('restatements') }} r
        ON r.station = g.station AND r.wall = g.restated_at AND d.n > {{ pick('r.delivered', 'd.slot') }}
    LEFT JOIN {{ ref('sessions_crossing_gaps') }} t ON t.session = d.session AND d.n > {{ item('t.base', 'd.slot') }}
    WHERE d.session >= d.last_seen AND {{ pick('d.position', 'd.station') }} IS NULL
        AND NOT (d.is_denied AND d.is_unconditional)
    UNION ALL
    SELECT c.client, c.message, k.doubt, k.affects_day OR c.sent_at >= {{ unaudited_from }}, c.outcome, false
    FROM placed c
    JOIN {{ ref('lineage') }} l ON l.client = c.client
    JOIN {{ ref('sessions_after_gaps') }} k ON k.client = l.ancestor AND c.sent_at <= k.horizon
    JOIN {{ ref('bases') }} b ON b.session = k.session AND b.slot = c.slot AND b.seen AND b.final_base >= c.n
    WHERE c.is_passed
    UNION ALL
    -- Until a restatement, a gap may hide the end of a subscription. Only its own night knows who was at that station.
    -- For a message from the time of the gap, any other explanation takes precedence.
    SELECT c.client, c.message, g.doubt, true, c.outcome, c.sent_at <= g.horizon
    FROM placed c
    JOIN {{ ref('log_gaps') }} g ON g.restated_at = 0
    LEFT JOIN (
        SELECT client, station FROM {{ ref('logged_sessions') }}
        UNION SELECT client, station
        FROM {{ ref('sessions_after_gaps') }}) v ON v.client = c.client AND v.station = g.station
    WHERE c.is_passed AND NOT c.is_unconditional
        AND (v.client IS NOT NULL OR (NOT g.affects_day AND g.gap_end <= {{ since }}))
    UNION ALL
    -- A station that joins may log entries that were in no log on the day of their delivery. That is no excuse if the
    -- session that had to deliver one is known, and its station has logged the position.
    SELECT c.client, c.message, g.doubt, g.affects_day, c.outcome, false
    FROM placed c JOIN {{ ref('log_gaps') }} g
        ON g.station = c.slot AND c.sent_at <= g.gap_end AND c.wall > g.horizon
    ANTI JOIN due d ON d.client = c.client AND d.message = c.message AND d.session >= d.last_seen
        AND {{ pick('d.position', 'd.station') }} IS NOT NULL
    WHERE c.is_passed AND {{ pick('c.position', 'c.slot') }} IS NULL)
SELECT client, message, doubt, affects_day
FROM (
    SELECT *, row_number() OVER (PARTITION BY client, message ORDER BY is_fallback, NOT affects_day, doubt DESC) AS turn
    FROM explained WHERE affects_day OR outcome <> 'unplaced')
WHERE turn = 1

-- table unknown_sessions
-- One row for each session of which the logs have acknowledgements but not the start. The day's acknowledgements are
-- for the positions in (`low`, `high`]. Sessions before a client's first logged one are left out if they may have been
-- settled.
WITH oldest AS (
    SELECT client, greatest(min(if(previous_epoch = 0, epoch, 0)), max(if(follows_settled, epoch, 0))) AS epoch
    FROM {{ ref('logged_sessions') }} GROUP BY client)
SELECT c.client, c.host, a.epoch, a.station, max(if(a.wall < {{ unaudited_from }}, greatest(a.cursor, 0), 0)) AS low,
    max(a.cursor) AS high, max(a.wall) AS wall
FROM {{ ref('ack_events') }} a
JOIN {{ ref('clients') }} c ON c.host = a.host AND c.incarnation = a.incarnation
ANTI JOIN {{ ref('logged_sessions') }} s ON s.client = c.client AND s.epoch = a.epoch
LEFT JOIN oldest o ON o.client = c.client
WHERE a.epoch > coalesce(o.epoch, 0)
GROUP BY c.client, c.host, a.epoch, a.station

-- view unknown_deliveries
-- One row for each session whose start is in no log, with the number of broadcasts and direct messages for its host at
-- the positions that it acknowledged during the day. Messages that `doubtful_messages` already counts are left out, and
-- there is no row if none remain.
WITH audiences AS (
    SELECT *, {{ TO_ALL }} AS scope, 0 AS target FROM {{ ref('unknown_sessions') }}
    UNION ALL
    SELECT *, {{ TO_HOST }}, host FROM {{ ref('unknown_sessions') }})
SELECT a.client, a.epoch, count(*) AS count
FROM audiences a
JOIN {{ ref('placements') }} x ON x.station = a.station AND x.scope = a.scope AND x.target = a.target
    AND x.position > a.low AND x.position <= a.high
ANTI JOIN {{ ref('doubtful_messages') }} d ON d.client = a.client AND d.message = x.message
GROUP BY a.client, a.epoch

-- view clients_touched_by_gaps
-- One row for each client and each reason for which a gap may hide part of its history. The client had a session at the
-- gap's station, was handed off to it, or joined, sent a message or was enrolled there; or an earlier night has carried
-- the doubt; or the start of one of its sessions is in no log. The doubt ends when the host acknowledges something
-- after `gap_end`, or in session `epoch` or a later one.
WITH visits AS (
    SELECT client, station, epoch + 1 AS epoch, wall, 'it had a session at' AS what FROM {{ ref('logged_sessions') }}
    UNION ALL
    SELECT client, successor, epoch + 1, wall, 'it was handed off to' FROM {{ ref('handoffs') }}
    UNION ALL
    SELECT client, slot, 0, sent_at, 'a new device joined at'
    FROM {{ ref('entries') }} ANTI JOIN {{ ref('logged_sessions') }} USING (client)
    WHERE kind = {{ Kind.JOIN }} AND client IS NOT NULL
    {% if gap_ends %}
    UNION ALL
    -- An expired host returns without a handoff, so the other stations' logs show only the messages that it sends.
    SELECT x.client, x.slot, {{ epoch_of('x.place') }} + 1, x.sent_at, 'it was the sender of a message at'
    FROM {{ ref('entries') }} x ANTI JOIN {{ ref('logged_sessions') }} s ON s.client = x.client AND s.station = x.slot
    WHERE x.is_sent AND {{ in_gap('x.slot', 'x.sent_at') }}
    {% endif %}
    UNION ALL
    SELECT client, shiftright(host, 32), 0, NULL, 'it was enrolled at'
    FROM {{ ref('clients') }} ANTI JOIN {{ ref('logged_sessions') }} USING (host))
SELECT v.client, g.doubt, g.station, g.cause,
    concat(min(v.what), ' station ', g.station, if(g.is_lost, ', which was lost', ', whose log is incomplete'))
        AS witness,
    max(v.epoch) AS epoch, g.gap_end, g.affects_day, 0 AS deliveries
FROM visits v JOIN {{ ref('log_gaps') }} g ON g.station = v.station AND coalesce(v.wall <= g.gap_end, g.affects_day)
WHERE {{ among('g.station', gap_ends) }}
GROUP BY v.client, g.doubt, g.station, g.cause, g.is_lost, g.gap_end, g.affects_day
UNION ALL
SELECT client, doubt, station, cause, NULL, epoch, gap_end, false, 0
FROM {{ ref('doubts') }} WHERE client IS NOT NULL AND cause <> 'below_window'
UNION ALL
SELECT u.client, NULL, u.station, 'session_unknown',
    concat('the start of its session ', u.epoch, ' at station ', u.station, ' is in no log'),
    u.epoch, u.wall, u.high > u.low, coalesce(d.count, 0)
FROM {{ ref('unknown_sessions') }} u
LEFT JOIN {{ ref('unknown_deliveries') }} d ON d.client = u.client AND d.epoch = u.epoch

-- view unknown_subscribers
-- One row for each client that acknowledged something during the day and may have a subscription that no log shows. An
-- entry that is in no log may be a SUB. Until a restatement, a host that was enrolled before the gap ended may
-- therefore have received the day's messages on any topic on which it has no known change.
WITH used AS (
    SELECT DISTINCT target AS topic
    FROM {{ ref('entries') }} WHERE scope = {{ TO_TOPIC }} AND wall >= {{ unaudited_from }}),
changed AS (
    SELECT client, count(DISTINCT topic) AS topics
    FROM {{ ref('changes') }} SEMI JOIN used USING (topic) GROUP BY client)
SELECT c.client, min(g.station) AS station
FROM {{ ref('clients') }} c
SEMI JOIN {{ ref('acks') }} a ON a.client = c.client AND a.wall >= {{ unaudited_from }} AND a.cursor > 0
JOIN {{ ref('log_gaps') }} g ON g.last_unknown > 0 AND g.restated_at = 0
ANTI JOIN {{ ref('members') }} m ON m.host = c.host AND m.what = {{ ENROLLED }} AND m.wall > g.gap_end
LEFT JOIN changed k ON k.client = c.client
WHERE coalesce(k.topics, 0) < (SELECT count(*) FROM used)
GROUP BY c.client

-- table host_doubts if any('doubts') or any('entries_missing_at_origin') or any('clients_ahead') or any('unknown_sessions') or any('uncarried_clients') or any('forgotten_clients')
-- One row for each client and each reason to doubt that the logs show its whole history. The doubt lasts until
-- `ends_at`, and makes this night undecided if it `affects_day`. `doubt` identifies the row of `doubts` from which it
-- follows, if any. `witness` is its text in the report, and `deliveries` counts the deliveries that it leaves
-- unchecked.
WITH host_activity AS (
    SELECT s.host, s.client, s.epoch, a.wall
    FROM {{ ref('acks') }} a JOIN {{ ref('logged_sessions') }} s ON s.client = a.client AND s.epoch = a.epoch
    UNION ALL
    SELECT host, client, 0, wall FROM {{ ref('members') }} WHERE what = {{ LEFT }})
SELECT i.client, i.doubt, i.station, i.cause, i.witness, i.epoch, i.affects_day, i.deliveries,
    greatest(i.gap_end, coalesce(min(s.wall), {{ NEVER }})) AS ends_at
FROM {{ ref('clients_touched_by_gaps') }} i
JOIN {{ ref('clients') }} c ON c.client = i.client
LEFT JOIN host_activity s ON s.host = c.host
    AND (s.wall > i.gap_end OR (s.client = i.client AND i.epoch > 0 AND s.epoch >= i.epoch))
GROUP BY i.client, i.doubt, i.station, i.cause, i.witness, i.epoch, i.affects_day, i.deliveries, i.gap_end
UNION ALL
SELECT client, doubt, station, NULL, concat('it may have had a session that the log of station ', station, ' lacks'),
    epoch, affects_day AND wall >= {{ unaudited_from - margin }}, 0, wall
FROM (
    -- One gap stands for all that could explain a host's sessions, so that the rows do not multiply with the stations.
    SELECT *, row_number() OVER (
        PARTITION BY client, affects_day ORDER BY session DESC, station <> session % {{ SLOT_LIMIT }}, doubt) AS turn
    FROM {{ ref('sessions_after_gaps') }} WHERE {{ among('station', gap_ends) }})
WHERE turn = 1
UNION ALL
SELECT m.client, m.doubt, g.station, NULL,
    concat('it may have received messages that the log of station ', g.station, ' lacks'), 0, m.affects_day, count(*), 0
FROM {{ ref('doubtful_messages') }} m JOIN {{ ref('log_gaps') }} g ON g.doubt = m.doubt
GROUP BY m.client, m.doubt, g.station, m.affects_day
UNION ALL
SELECT client, doubt, station, 'below_window', 'its backlog may have older messages than the audit knows', 0,
    affects_day, 0, ends_at
FROM {{ ref('unknown_backlogs') }}
UNION ALL
SELECT client, NULL, station, 'subscription_unknown', 'it may have subscriptions that are in no log', 0, true, 0, 0
FROM {{ ref('unknown_subscribers') }}
UNION ALL
SELECT client, NULL, 0, 'journal_ahead', 'its journal is ahead of the logs', 0, wall < {{ margin_start }}, 0,
    {{ NEVER }}
FROM {{ ref('clients_ahead') }}
{% if any('entries_missing_at_origin') %}
UNION ALL
SELECT client, NULL, station, 'origin_log_missing',
    concat('it may have been at station ', station, ', whose log ends early'), 0, false, 0, {{ NEVER }}
FROM {{ ref('clients_beyond_short_logs') }}
{% endif %}
{% if any('forgotten_clients') %}
UNION ALL
-- The state no longer has what a forgotten host had sent and acknowledged, so a repetition would go unnoticed.
SELECT client, NULL, 0, 'forgotten_host', 'a log shows it as active, but all stations had forgotten it', 0,
    max(wall) >= {{ unaudited_from }}, 0, max(wall)
FROM (
    SELECT client, wall FROM {{ ref('logged_sessions') }}
    UNION ALL SELECT client, wall FROM {{ ref('acks') }}
    UNION ALL SELECT client, wall FROM {{ ref('entries') }} WHERE is_sent)
SEMI JOIN {{ ref('forgotten_clients') }} USING (client)
GROUP BY client
{% endif %}

-- query listed_host_doubts if any('host_doubts')
-- One row for each client and each reason for doubt about it, sorted for the report. `oldest` is the start of the
-- client's oldest known session; no finding about the client can be older than that.
SELECT d.*, coalesce(s.oldest, 0) AS oldest
FROM {{ ref('host_doubts') }} d
LEFT JOIN (SELECT client, min(wall) AS oldest FROM {{ ref('logged_sessions') }} GROUP BY client) s
    ON s.client = d.client
ORDER BY d.client, NOT d.affects_day, coalesce(d.witness, ''), coalesce(d.doubt, -1)

-- view surely_pending
-- One row for each client and each pending message that it certainly has not received: neither a gap nor a move around
-- midnight can hide the delivery. A message that an unconfirmed notice covers is left out, because it may never come.
SELECT p.client, p.message
FROM {{ ref('pending') }} p
{% if any('host_doubts') %}
ANTI JOIN {{ ref('doubtful_messages') }} m ON m.client = p.client AND m.message = p.message
ANTI JOIN {{ ref('host_doubts') }} d ON d.client = p.client AND (d.affects_day OR d.ends_at = {{ NEVER }})
{% endif %}
{% if any('clients_moved_at_midnight') %}
ANTI JOIN {{ ref('clients_moved_at_midnight') }} z ON z.client = p.client
{% endif %}
WHERE NOT p.has_unconfirmed_notice
