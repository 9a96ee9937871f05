-- What missing logs leave unchecked. There is one rule, which does not ask what a gap can really hide:
--
-- A host is exposed to a gap if it may have been at that station. Each of its deliveries that overlaps the gap is
-- unchecked: the message was sent before the next restatement, and not acknowledged before the gap began.
--
-- `doubts` has the night's gaps, whose `client` is null, and the carried rows about hosts (see unchecked.py). "The day"
-- includes the days before it whose nights were skipped.

-- view log_gaps
-- One row for each gap in a station's log. It `begins` and ends (`horizon`) with a margin for the differences between
-- clocks. The sessions and subscriptions that it hides are unknown until the time `restated`.
SELECT *, gap_start - {{ margin }} AS begins, least(gap_end, {{ NEVER - margin }}) + {{ margin }} AS horizon,
    if(restated_at = 0, {{ NEVER }}, greatest(least(gap_end, {{ NEVER - margin }}), restated_at) + {{ margin }})
        AS restated
FROM {{ ref('doubts') }} WHERE client IS NULL

-- table exposed_clients if any('doubts')
-- One row for each client and each gap to which its host is exposed. Since the gap began, the host has had a session at
-- that station, was handed off to it, or has begun a session whose predecessor is in no log; or an earlier night has
-- carried the doubt. It `was_present` if that began before the gap ended. A gap has no rows once it is older than all
-- messages that the night has.
WITH visits AS (
    SELECT s.host, s.station, s.wall AS arrived,
        coalesce(min(if(s.seen, s.wall, NULL)) OVER (
            PARTITION BY s.client ORDER BY s.session DESC ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING),
            {{ NEVER }}) AS departed
    FROM {{ ref('logged_sessions') }} s
    UNION ALL
    SELECT s.host, NULL, s.wall, s.wall
    FROM {{ ref('logged_sessions') }} s
    SEMI JOIN {{ ref('sessions_with_unknown_past') }} o ON o.session = s.session AND o.former IS NULL
    WHERE s.previous_epoch = 0 OR NOT s.follows_settled
    UNION ALL
    SELECT c.host, h.successor, h.wall, h.wall
    FROM {{ ref('handoffs') }} h JOIN {{ ref('clients') }} c ON c.client = h.client
    UNION ALL
    SELECT c.host, d.station, {{ NEVER }}, d.gap_end
    FROM {{ ref('doubts') }} d JOIN {{ ref('clients') }} c ON c.client = d.client)
SELECT c.client, g.doubt, g.begins, g.horizon, g.restated, bool_or(v.arrived <= g.horizon) AS was_present
FROM visits v
JOIN {{ ref('log_gaps') }} g ON coalesce(v.station = g.station, true) AND v.departed >= g.begins
JOIN {{ ref('clients') }} c ON c.host = v.host
WHERE g.affects_day OR g.restated >= least({{ unaudited_from }}, (SELECT min(sent_at) FROM {{ ref('known_entries') }}))
GROUP BY c.client, g.doubt, g.begins, g.horizon, g.restated

-- table unchecked_messages if any('exposed_clients')
-- One row for each client and each message that overlaps a gap (`doubt`), and that no log shows it to have received.
-- That includes a topic message whose position the gap hides, because the position decides whether a subscription
-- applies. The row `is_new` if the client passed the message during the day, and `is_pending` if it has yet to.
WITH unproved AS (
    SELECT client, message FROM {{ ref('undelivered') }} WHERE outcome <> 'inactive'
    {% if any('deciding_sessions') %}
    UNION
    SELECT p.client, p.message
    FROM {{ ref('deciding_sessions') }} p
    JOIN {{ with_via(ref('messages'), 'addressee', any('wildcards')) }} m ON m.message = p.message
    JOIN {{ ref('subscription_ranges') }} v
        ON v.session = p.session AND v.topic = m.via AND v.depth = 0 AND v.allowed > v.low
    ANTI JOIN {{ ref('claims') }} d ON d.client = p.client AND d.message = p.message
    WHERE m.scope = {{ TO_TOPIC }} AND m.is_within_cut AND {{ pick('m.position', 'v.station') }} IS NULL
        AND {{ in_gap('v.station', 'm.sent_at') }}
    {% endif %}),
proofs AS (
    SELECT b.client, b.slot, b.final_base AS n,
        if(b.previous_epoch = {{ UNKNOWN_EPOCH }} AND b.wall < {{ unaudited_from }}, 0,
            coalesce(a.wall, {{ NEVER }})) AS wall
    FROM {{ ref('bases') }} b
    LEFT JOIN (SELECT client, epoch, min(wall) AS wall FROM {{ ref('acks') }} GROUP BY client, epoch) a
        ON a.client = b.client AND a.epoch = b.epoch
    WHERE b.seen
    UNION ALL
    SELECT client, {{ slot_of('id') }}, {{ n_of('id') }}, wall FROM {{ ref('claims') }} WHERE acked),
progress AS (
    SELECT e.client, e.doubt, e.restated, p.slot, max(p.n) AS passed,
        max(if(p.wall < e.begins, p.n, 0)) AS before_gap,
        max(if(p.wall < {{ unaudited_from - margin }}, p.n, 0)) AS before_day
    FROM {{ ref('exposed_clients') }} e JOIN proofs p ON p.client = e.client
    SEMI JOIN unproved u ON u.client = e.client
    GROUP BY e.client, e.doubt, e.restated, p.slot)
SELECT u.client, u.message, max(e.doubt) AS doubt, bool_and(x.n > coalesce(p.passed, 0)) AS is_pending,
    bool_or(x.n <= coalesce(p.passed, 0)) AND bool_and(x.n > coalesce(p.before_day, 0)) AS is_new
FROM unproved u
JOIN {{ ref('known_entries') }} x ON x.message = u.message
JOIN {{ ref('exposed_clients') }} e ON e.client = u.client AND x.sent_at <= e.restated
LEFT JOIN progress p ON p.client = e.client AND p.doubt = e.doubt AND p.slot = x.slot
WHERE x.n > coalesce(p.before_gap, 0) OR x.n <= p.before_day
GROUP BY u.client, u.message

-- view overlapping_claims if any('exposed_clients')
-- One row for each claim and each gap that it overlaps. One that was sent after the gap had ended is in intact logs,
-- and only the findings about it are in doubt. Any other `is_unchecked`, because it may repeat a hidden delivery.
SELECT d.client, d.epoch, d.station, d.position, d.wall, e.doubt, d.acked AND d.sent_at <= e.horizon AS is_unchecked
FROM {{ ref('claims') }} d
JOIN {{ ref('exposed_clients') }} e ON e.client = d.client AND d.sent_at <= e.restated AND d.wall >= e.begins

-- table unknown_sessions
-- One row for each session of which the logs have acknowledgements but not the start, with the `count` of the messages
-- that it acknowledged during the day. Sessions before a client's first logged one may have been settled.
WITH oldest AS (
    SELECT client, greatest(min(if(previous_epoch = 0, epoch, 0)), max(if(follows_settled, epoch, 0))) AS epoch
    FROM {{ ref('logged_sessions') }} GROUP BY client)
SELECT c.client, a.epoch, a.station, max(a.wall) AS wall, sum(if(a.wall >= {{ unaudited_from }}, a.count, 0)) AS count,
    max(a.cursor) > max(if(a.wall < {{ unaudited_from }}, greatest(a.cursor, 0), 0)) AS has_advanced
FROM {{ ref('ack_events') }} a
JOIN {{ ref('clients') }} c ON c.host = a.host AND c.incarnation = a.incarnation
ANTI JOIN {{ ref('logged_sessions') }} s ON s.client = c.client AND s.epoch = a.epoch
LEFT JOIN oldest o ON o.client = c.client
WHERE a.epoch > coalesce(o.epoch, 0) AND a.epoch <> {{ UNKNOWN_EPOCH }}
GROUP BY c.client, a.epoch, a.station

-- table host_doubts if any('doubts') or any('entries_missing_at_origin') or any('clients_ahead') or any('unknown_sessions') or any('forgotten_clients')
-- One row for each client and each reason to doubt that the logs show its whole history from `begins` to `ends`. It
-- makes this night undecided if it `affects_day`. `doubt` is the row of `doubts` from which it follows, if any.
-- `deliveries` counts the messages that the host may have received unseen.
--
-- A session's first advance after a gap may pass messages whose positions are hidden, or that are in no log. The same
-- holds for a backlog that the state of an earlier release lacks. After that, only a station's count can show them.
--
-- A log that may end early (`short_logs`) matters only if a host has left that station without a logged handoff and
-- reports more than the log has. It can also hide an expiry, or the end of a subscription in a PROGRESS entry.
WITH advances AS (
    SELECT client, epoch, max(if(cursor > 0 AND wall < {{ unaudited_from }}, wall, 0)) AS last_before,
        min(if(cursor > 0 AND wall >= {{ unaudited_from }}, wall, NULL)) AS first_of_day, max(wall) AS last
    FROM {{ ref('acks') }} GROUP BY client, epoch)
SELECT client, CAST(NULL AS BIGINT) AS doubt, station, 'session_unknown' AS cause,
    concat('the start of its session ', epoch, ' at station ', station, ' is in no log') AS witness,
    0 AS begins, wall AS ends, has_advanced AS affects_day, count AS deliveries
FROM {{ ref('unknown_sessions') }}
{% if any('exposed_clients') %}
UNION ALL
SELECT e.client, e.doubt, g.station, g.cause,
    concat('it may have been at station ', g.station,
        if(g.cause = 'log_lost', ', which was lost', ', whose log is incomplete')),
    e.begins, if(m.has_pending, {{ NEVER }}, greatest(e.restated, c.last)),
    coalesce((e.was_present AND g.affects_day) OR m.passed > 0 OR c.last_unchecked >= {{ unaudited_from }}
        OR (m.has_pending AND a.last_before <= g.gap_end), false),
    coalesce(m.passed, 0)
FROM {{ ref('exposed_clients') }} e JOIN {{ ref('log_gaps') }} g ON g.doubt = e.doubt
LEFT JOIN (
    SELECT client, doubt, bool_or(is_pending) AS has_pending, {{ total('is_new') }} AS passed
    FROM {{ with_counts(ref('unchecked_messages')) }} GROUP BY client, doubt) m
    ON m.client = e.client AND m.doubt = e.doubt
LEFT JOIN (
    SELECT client, doubt, max(wall) AS last, max(if(is_unchecked, wall, NULL)) AS last_unchecked
    FROM {{ ref('overlapping_claims') }} GROUP BY client, doubt) c ON c.client = e.client AND c.doubt = e.doubt
LEFT JOIN (SELECT client, min(last_before) AS last_before FROM advances WHERE first_of_day IS NOT NULL GROUP BY client) a
    ON a.client = e.client
SEMI JOIN {{ ref('incarnations') }} i ON i.client = e.client
WHERE e.was_present OR e.restated >= {{ unaudited_from }} OR m.has_pending OR m.passed > 0 OR c.last IS NOT NULL
{% endif %}
{% if last_unknown %}
UNION ALL
SELECT s.client, g.doubt, g.station, 'below_window', 'it may have received messages that are in no log', g.begins,
    max(greatest(a.first_of_day, n.wall)), true, 0
FROM {{ ref('logged_sessions') }} s
JOIN advances a ON a.client = s.client AND a.epoch = s.epoch
JOIN (SELECT *, least(last_unknown, {{ lookup('station', cuts, NEVER) }}) AS n FROM {{ ref('log_gaps') }}) g
    ON a.last_before <= g.gap_end AND {{ item('s.base', 'g.station') }} < g.n
LEFT JOIN {{ ref('logged_sessions') }} n ON n.client = s.client AND n.previous_epoch = s.epoch AND n.seen
    AND NOT n.gap AND n.wall >= {{ unaudited_from }} AND {{ item('n.base', 'g.station') }} >= g.n
WHERE a.first_of_day IS NOT NULL OR n.client IS NOT NULL
GROUP BY s.client, g.doubt, g.station, g.begins
{% endif %}
{% if any('doubts', "cause = 'below_window'") %}
UNION ALL
SELECT d.client, d.doubt, 0, d.cause, 'its backlog may have older messages than the audit knows', 0,
    coalesce(min(a.first_of_day), {{ NEVER }}), coalesce(max(a.last) >= {{ unaudited_from }}, false), 0
FROM {{ ref('doubts') }} d JOIN {{ ref('clients') }} own ON own.client = d.client
JOIN {{ ref('clients') }} c ON c.host = own.host LEFT JOIN advances a ON a.client = c.client
WHERE d.cause = 'below_window'
GROUP BY d.client, d.doubt, d.cause
{% endif %}
{% if any('clients_ahead') %}
UNION ALL
SELECT client, NULL, 0, 'journal_ahead', 'its journal is ahead of the logs', 0, {{ NEVER }}, wall < {{ margin_start }}, 0
FROM {{ ref('clients_ahead') }}
{% endif %}
{% if any('entries_missing_at_origin') %}
UNION ALL
SELECT DISTINCT s.client, NULL, l.station, 'origin_log_missing',
    concat('it may have been at station ', l.station, ', whose log ends early'), l.begins, {{ NEVER }}, false, 0
FROM {{ ref('logged_sessions') }} s CROSS JOIN {{ ref('short_logs') }} l
LEFT JOIN {{ ref('sessions_with_unknown_past') }} o ON o.session = s.session
LEFT JOIN {{ ref('order_ends') }} e ON e.station = l.station
LEFT JOIN {{ ref('resumptions') }} r ON r.client = s.client AND r.epoch = s.epoch AND r.station = s.station
LEFT JOIN {{ ref('gap_notices') }} n ON n.client = s.client AND n.place = s.epoch AND n.reason IS NULL
LEFT JOIN (SELECT DISTINCT slot FROM {{ ref('entries') }} WHERE kind = {{ Kind.PROGRESS }} AND NOT has_origin) p
    ON p.slot = l.station
WHERE n.client IS NOT NULL OR (o.session IS NOT NULL AND o.former IS NULL AND s.wall >= l.begins)
    OR (o.former = l.station AND (s.cursor > coalesce(e.highest, 0) OR p.slot IS NOT NULL
        OR {{ item('coalesce(r.given, s.base)', 'l.station') }} >= {{ n_of('l.message') }}))
{% endif %}
{% if any('forgotten_clients') %}
UNION ALL
-- The state no longer has what a forgotten host had sent and acknowledged, so a repetition would go unnoticed.
SELECT client, NULL, 0, 'forgotten_host', 'a log shows it as active, but all stations had forgotten it', 0, max(wall),
    max(wall) >= {{ unaudited_from }}, 0
FROM (
    SELECT client, wall FROM {{ ref('logged_sessions') }}
    UNION ALL SELECT client, wall FROM {{ ref('acks') }}
    UNION ALL SELECT client, wall FROM {{ ref('entries') }} WHERE is_sent)
SEMI JOIN {{ ref('forgotten_clients') }} USING (client)
GROUP BY client
{% endif %}

-- query listed_host_doubts if any('host_doubts')
-- One row for each row of `host_doubts`, sorted for the report.
SELECT * FROM {{ ref('host_doubts') }} ORDER BY client, NOT affects_day, witness, coalesce(doubt, -1)

-- query overlapping_entries if any('host_doubts') and any('doubts')
-- One row for each gap and origin, with the last entry that was sent before the next restatement.
SELECT g.doubt, x.slot, max(if(x.sent_at <= g.restated, x.n, 0)) AS n
FROM {{ ref('known_entries') }} x CROSS JOIN {{ ref('log_gaps') }} g
GROUP BY g.doubt, x.slot

-- view surely_pending
-- One row for each client and each pending message that it certainly has not received: neither a gap nor a move around
-- midnight can hide the delivery. A message that an unconfirmed notice covers is left out, because it may never come.
SELECT p.client, p.message
FROM {{ ref('pending') }} p
{% if any('host_doubts') %}
ANTI JOIN {{ ref('host_doubts') }} d ON d.client = p.client AND (d.affects_day OR d.ends = {{ NEVER }})
{% endif %}
{% if any('clients_moved_at_midnight') %}
ANTI JOIN {{ ref('clients_moved_at_midnight') }} z ON z.client = p.client
{% endif %}
WHERE NOT p.has_unconfirmed_notice
