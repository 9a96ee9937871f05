-- What the next night needs. settling.py first finds the cutoff, then sets `settled` (slot -> first unsettled n).
--
-- A query `carried_EVENT` has `station`, `wall` and the columns of that event, with `client` for host and incarnation.

-- query lower_cutoff
-- One row in all, with the lowest hybrid clock below the proposed `cutoff` that cannot be settled, or null. It is the
-- clock of an entry that some station has not ordered, or of a resent message that has entries on both sides of the
-- cutoff. The next night would take such a message's later entry for a repetition that is for nobody, although a
-- station may have delivered the message under that entry's id. A station accepts a resend only if it has not ordered
-- the first entry yet, so the two are no further apart than that station was behind.
SELECT min(hlc) AS hlc
FROM (
    SELECT hlc FROM {{ ref('unordered') }}
    {% if any('aliases') %}
    UNION ALL
    SELECT min(hlc) FROM {{ ref('entries') }} WHERE is_resent AND NOT has_old_number
    GROUP BY client, number HAVING max(hlc) >= {{ cutoff }}
    {% endif %})
WHERE hlc < {{ cutoff }}

-- query first_unsettled
-- One row for each origin that has unsettled entries, with the first entry that stays unsettled after this night: the
-- first whose clock is at or after `cutoff`, or else the one after its last.
SELECT slot, coalesce(min(if(hlc >= {{ cutoff }}, n, NULL)), max(n) + 1) AS n FROM {{ ref('entries') }} GROUP BY slot

-- query unsettled_files
-- One row for each segment file that has an entry which stays unsettled. The next night must read these files again.
-- That includes the `reported` event of such an entry, which may be in an earlier file, and one that is left unchecked
-- just before midnight.
SELECT DISTINCT file FROM {{ ref('order_events') }} WHERE n >= {{ lookup('slot', settled, 0) }}
{% if any('reported_events') %}
UNION
SELECT file FROM {{ ref('reported_events') }}
WHERE n BETWEEN {{ lookup('slot', settled, 0) }} AND {{ lookup('slot', cuts, NEVER) }} OR wall >= {{ margin_start }}
{% endif %}

-- query settled_stamps
-- One row for each origin of which this night settles entries, with the vector timestamp of the last one. Timestamps
-- are logged as changes, so the next night needs this one to start from.
SELECT {{ slot_of('id') }} AS slot, {{ each('stamp#') }}
FROM {{ ref('stamps') }} SEMI JOIN {{ ref('entries') }} USING (id)
WHERE {{ n_of('id') }} = {{ lookup(slot_of('id'), settled, 0) }} - 1

-- query settled_numbers
-- One row for each client and each source of a settled sequence number, with the highest such number. One source is the
-- entries that this night settles. After a gap, the repairs add rows for numbers that may be in no log.
SELECT client, max(number) AS number, max(sent_at) AS sent_at
FROM {{ ref('entries') }} WHERE is_sent AND is_within_cut AND n < {{ lookup('slot', settled, 0) }}
GROUP BY client
{% if repairs and last_unknown %}
UNION ALL
-- A restated number is settled unless an entry up to it is unsettled, or a station may yet order such an entry.
SELECT r.client, r.number, 0
FROM (
    SELECT client, lowest AS number FROM {{ ref('restated_numbers') }}
    UNION
    SELECT c.client, h.number
    FROM {{ ref('restated_hosts') }} h
    JOIN {{ ref('clients') }} c ON c.host = h.host AND c.incarnation = h.incarnation
    CROSS JOIN (SELECT {{ each('min(delivered#) AS delivered#') }} FROM {{ ref('restatements') }} WHERE is_repair)
        common
    WHERE h.is_repair
        AND {{ each('h.delivered# < greatest(common.delivered# + 1, ' ~ lookup('#', settled, 0) ~ ')', ' AND ') }}) r
ANTI JOIN {{ ref('entries') }} x ON x.client = r.client AND x.is_sent AND NOT x.has_old_number
    AND x.number <= r.number AND x.n >= {{ lookup('x.slot', settled, 0) }}
WHERE r.number > 0
{% endif %}

-- query settled_last_acks
-- One row for each client and origin, with the highest settled entry that the client has explicitly acknowledged, and
-- the last session in which it acknowledged one. Later nights find a base that is too low by these.
SELECT client, {{ slot_of('id') }} AS slot, max({{ n_of('id') }}) AS n, max(epoch) AS epoch
FROM {{ ref('claims') }}
WHERE reported AND message IS NOT NULL AND {{ n_of('id') }} < {{ lookup(slot_of('id'), settled, 0) }}
GROUP BY client, {{ slot_of('id') }}

-- table expiring_clients if any('undelivered', "outcome = 'inactive'")
-- One row for each host's newest incarnation whose expiry is not settled. A station logs an expiry when it decides it,
-- but keeps the backlog until the entry that publishes it is ordered. For example, bob expires just before midnight and
-- returns just after it, without a gap. He must then receive his backlog, so the next night needs it.
SELECT i.client
FROM {{ ref('incarnations') }} i JOIN {{ ref('members') }} m ON m.host = i.host
WHERE i.turn = i.turns
GROUP BY i.client
HAVING bool_or(m.what = {{ EXPIRED }} AND m.wall >= {{ settled_before }}) AND NOT bool_or(m.what = {{ LEFT }})

-- table overtaken_expiries if any('undelivered', "outcome = 'inactive'")
-- One row for each client that one station expired at `wall`, just as its last session was active at another. Until
-- that station learned of the expiry, it delivered later messages, which the host reports when it returns. They are
-- carried for the time `session_retention`.
SELECT s.client, max(m.wall) AS wall
FROM {{ ref('logged_sessions') }} s
JOIN {{ ref('members') }} m ON m.host = s.host
ANTI JOIN {{ ref('logged_sessions') }} n ON n.host = s.host AND n.seen AND n.wall > s.wall
WHERE s.seen AND (m.what = {{ LEFT }}
    OR (m.what = {{ EXPIRED }} AND m.station <> s.station AND abs(m.wall - s.last_wall) <= {{ margin }}))
GROUP BY s.client
HAVING NOT bool_or(m.what = {{ LEFT }}) AND max(m.wall) >= {{ until - session_retention }}

-- table awaited_without_session if gap_ends and any('changes')
-- One row for each subscriber that has seen only sessions which a gap hides, and each message on its topics that
-- follows its SUB. Such a message is not pending, because only a session's base says which subscriptions apply. For
-- example, bob subscribes in his first session, whose station is then lost with that part of its log, and he sleeps.
--
-- A settled SUB has no position, so a settled message is kept only if it was carried for this client.
WITH subscriptions AS (
    SELECT c.*, h.host, h.incarnation, max(c.turn) OVER (PARTITION BY c.client, c.topic) AS last_turn
    FROM {{ ref('changes') }} c JOIN {{ ref('clients') }} h ON h.client = c.client
    ANTI JOIN {{ ref('logged_sessions') }} s ON s.host = h.host AND s.seen
    SEMI JOIN {{ ref('client_starts') }} l ON l.host = h.host AND l.is_active)
SELECT DISTINCT c.client, m.message
FROM subscriptions c
JOIN {{ with_via(ref('messages'), 'addressee', any('wildcards')) }} m ON m.via = c.topic AND m.scope = {{ TO_TOPIC }}
{% if any('carried_pending') %}
LEFT JOIN {{ ref('carried_pending') }} o ON o.host = c.host AND o.incarnation = c.incarnation AND o.id = m.message
{% endif %}
WHERE c.is_sub AND c.turn = c.last_turn AND m.is_within_cut
    AND {{ each('coalesce(m.position# > c.position#, true)', ' AND ') }}
    {{ 'AND (NOT m.is_backlog OR o.id IS NOT NULL)' if any('carried_pending') }}

-- table next_backlog if any('undelivered', "outcome IN ('pending', 'missing')") or any('awaited_without_session') or any('expiring_clients') or any('overtaken_expiries') or any('aliases', 'is_contested') or ((gap_ends or cuts) and any('deciding_sessions'))
-- One row for each client and each settled entry that it still awaits, which must be carried to the next night. That
-- includes a topic message whose position at the client's station is hidden by a gap: it is not pending, but another
-- station may yet deliver it. It also includes a message that only the client's journal has delivered or skipped so
-- far. It omits one that `claim_not_given` has reported as lost, because no station keeps that. A
-- contested message is not pending either, but a station that has accepted it delivers it.
--
-- Stations may disagree on the order of a topic message and a pending change of the subscription. For example, bob's
-- UNSUB precedes m at his station, while another station has ordered it after m, or has yet to order it. If he moves
-- there first, he must receive m. Likewise, a message is not pending if only the successor of his retired station has
-- ordered it before his SUB, but any other station delivers it.
WITH awaited AS (
    SELECT client, message FROM {{ ref('undelivered') }}
    {% if any('journals') %}
    ANTI JOIN (
        SELECT * FROM {{ ref('journal_claims') }}
        WHERE reported AND log IS NULL AND NOT (is_before_journal OR is_after_journal OR is_in_hole OR is_withheld))
        given_up USING (client, message)
    {% endif %}
    WHERE outcome = 'pending' OR (outcome = 'missing' AND NOT is_claimed)
    {% if any('awaited_without_session') %}
    UNION
    SELECT client, message FROM {{ ref('awaited_without_session') }}
    {% endif %}
    {% if any('expiring_clients') %}
    UNION
    SELECT client, message FROM {{ ref('undelivered') }} SEMI JOIN {{ ref('expiring_clients') }} USING (client)
    WHERE outcome = 'inactive'
    {% endif %}
    {% if any('overtaken_expiries') %}
    UNION
    SELECT u.client, u.message
    FROM {{ ref('undelivered') }} u JOIN {{ ref('overtaken_expiries') }} e ON e.client = u.client
    WHERE u.outcome = 'inactive' AND abs(u.wall - e.wall) <= {{ margin }}
    {% endif %}
    {% if any('aliases', 'is_contested') %}
    UNION
    SELECT a.client, a.message
    FROM (
        SELECT l.client, m.message
        FROM {{ ref('audience_members') }} l JOIN {{ ref('messages') }} m ON m.scope = l.scope AND m.target = l.target
        WHERE m.is_contested AND {{ n_of('m.message') }} > {{ pick('l.start', slot_of('m.message')) }}
        {% if any('subscribed_messages') %}
        UNION ALL
        SELECT s.client, s.message FROM {{ ref('subscribed_messages') }} s
        SEMI JOIN {{ ref('messages') }} m ON m.message = s.message AND m.is_contested AND m.scope = {{ TO_TOPIC }}
        {% endif %}) a
    SEMI JOIN {{ ref('client_starts') }} l ON l.client = a.client AND l.is_active
    ANTI JOIN {{ ref('host_progress') }} h
        ON h.client = a.client AND h.slot = {{ slot_of('a.message') }} AND h.claimed >= {{ n_of('a.message') }}
    {% if any('carried_pending') %}
    -- Tonight's acks do not show who received a carried message on an earlier day, but the carried backlog does.
    JOIN {{ ref('messages') }} m ON m.message = a.message
    LEFT JOIN {{ ref('backlog') }} o ON o.client = a.client AND o.message = a.message
    WHERE NOT m.is_backlog OR o.id IS NOT NULL
    {% endif %}
    {% endif %}
    {% if any('changes') %}
    UNION
    SELECT u.client, m.message
    FROM {{ ref('undelivered') }} u
    JOIN {{ ref('messages') }} c ON c.message = u.message AND c.scope = {{ TO_SENDER }}
    JOIN {{ with_via(ref('messages'), 'addressee', any('wildcards')) }} m
        ON m.via = c.addressee AND m.scope = {{ TO_TOPIC }} AND m.is_within_cut
    SEMI JOIN {{ ref('deciding_sessions') }} p ON p.client = u.client AND p.message = m.message
    ANTI JOIN {{ ref('subscribed_messages') }} s ON s.client = u.client AND s.message = m.message
    ANTI JOIN {{ ref('host_progress') }} h
        ON h.client = u.client AND h.slot = {{ slot_of('m.message') }} AND h.passed >= {{ n_of('m.message') }}
    WHERE u.outcome = 'pending' AND ({{ each('m.position# < coalesce(c.position#, ' ~ NEVER ~ ')', ' OR ') }})
        AND ({{ each('m.position# > c.position#', ' OR ') }})
    {% endif %}
    {% if cuts and any('deciding_sessions') %}
    UNION
    SELECT p.client, p.message
    FROM {{ ref('deciding_sessions') }} p
    SEMI JOIN {{ ref('client_starts') }} l ON l.client = p.client AND l.is_active
    JOIN {{ with_via(ref('messages'), 'addressee', any('wildcards')) }} m
        ON m.message = p.message AND m.scope = {{ TO_TOPIC }} AND m.is_within_cut
    JOIN {{ ref('subscription_ranges') }} v ON v.session = p.session AND v.depth = 0 AND v.topic = m.via
    SEMI JOIN {{ ref('succession') }} o ON o.slot = v.station AND o.depth > 0
    ANTI JOIN {{ ref('host_progress') }} h
        ON h.client = p.client AND h.slot = {{ slot_of('m.message') }} AND h.passed >= {{ n_of('m.message') }}
    WHERE {{ pick('m.position', 'v.station') }} BETWEEN v.low + 1 AND v.required
    {% endif %}
    {% if gap_ends and any('deciding_sessions') %}
    UNION
    SELECT p.client, p.message
    FROM {{ ref('deciding_sessions') }} p
    JOIN (SELECT max(session) AS session, max_by(station, session)
        AS station FROM {{ ref('logged_sessions') }} WHERE seen
        GROUP BY client) s ON s.session = p.session
    SEMI JOIN {{ ref('client_starts') }} l ON l.client = p.client AND l.is_active
    JOIN {{ ref('messages') }} m ON m.message = p.message AND m.is_within_cut AND m.scope = {{ TO_TOPIC }}
    ANTI JOIN {{ ref('host_progress') }} h
        ON h.client = p.client AND h.slot = {{ slot_of('m.message') }} AND h.claimed >= {{ n_of('m.message') }}
    WHERE {{ pick('m.position', 's.station') }} IS NULL AND {{ in_gap('s.station', 'm.sent_at') }}
    {% endif %})
SELECT p.client, x.id, x.message FROM awaited p JOIN {{ ref('known_entries') }} x ON x.message = p.message
WHERE x.n < {{ lookup('x.slot', settled, 0) }} AND NOT x.repeats_settled

-- query next_pending
-- One row for each client and each entry of its next backlog, with the client as host and incarnation, as the state
-- stores it.
SELECT c.host, c.incarnation, b.id
FROM {{ ref('next_backlog') }} b JOIN {{ ref('clients') }} c ON c.client = b.client ORDER BY b.client, b.id

-- view next_carried_ids
-- One row for each entry that is in some client's next backlog, and for each settled refusal that contests one. Without
-- that refusal, the next night would require the message.
SELECT id FROM {{ ref('next_backlog') }}
{% if any('aliases', 'is_contested') %}
UNION ALL
SELECT r.id
FROM {{ ref('known_entries') }} x SEMI JOIN {{ ref('next_backlog') }} b ON b.id = x.id
JOIN {{ ref('known_entries') }} r ON r.client = x.client AND r.number = x.number AND r.kind = {{ Kind.REFUSED }}
WHERE x.is_contested AND r.n < {{ lookup('r.slot', settled, 0) }}
{% endif %}

-- query next_entries
-- One row for each of those entries, with all that a later night needs in order to check its delivery: its facts, its
-- expiry, its position and time at each station, and its vector timestamp.
SELECT f.has_origin, f.id, f.wall, {% for fact in FACTS %}f.{{ fact }}, {% endfor %}
    {{ 'x.expires' if any('deadlines') else 'CAST(NULL AS BIGINT)' }} AS expires,
    {{ each('f.position#, f.wall#, t.stamp#') }}
FROM {{ ref('facts') }} f SEMI JOIN {{ ref('next_carried_ids') }} b ON b.id = f.id
JOIN {{ ref('known_stamps') }} t ON t.id = f.id
{% if any('deadlines') %}LEFT JOIN {{ ref('deadlines') }} x ON x.id = f.id{% endif %}
ORDER BY f.id

-- query next_requests
-- One row for each entry of a request that is carried: it is unsettled, or has no settled report.
-- A closed request without a timely acknowledgement is kept for the time `session_retention`, in which another station
-- may still report it as delivered. Once a gap may hide the evidence, no later night can check a request.
WITH closed AS (
    SELECT r.host, r.incarnation, r.number, r.is_timely, r.acked_at, r.skipped_at, r.due_at, r.hidden_from,
        least(r.closed_at, o.wall, if(m.host IS NULL, NULL, {{ until }})) AS closed_at
    FROM {{ ref('requests') }} r
    LEFT JOIN (
        SELECT host, incarnation, number, min(wall) AS wall FROM {{ ref('surviving_reports') }}
        WHERE {{ n_of('report') }} < {{ lookup(slot_of('report'), settled, 0) }}
        GROUP BY host, incarnation, number) o
        ON o.host = r.host AND o.incarnation = r.incarnation AND o.number = r.number
    LEFT JOIN {{ ref('overdue_requests') }} m
        ON m.host = r.host AND m.incarnation = r.incarnation AND m.number = r.number)
SELECT x.id, x.host, x.incarnation, x.number, x.recipient, x.sent_at, x.expires
    {% for time in REQUEST_TIMES %}, r.{{ time }}{% endfor %}
FROM {{ ref('request_entries') }} x
JOIN closed r ON r.host = x.host AND r.incarnation = x.incarnation AND r.number = x.number
WHERE {{ n_of('x.id') }} >= {{ lookup(slot_of('x.id'), settled, 0) }}
    OR (r.hidden_from IS NULL
        AND (r.closed_at IS NULL OR (NOT r.is_timely AND r.closed_at >= {{ until - session_retention }})))
ORDER BY x.id, x.host, x.incarnation, x.number

-- table kept_sessions
-- One row for each session that is carried to the next night. A session is dropped only if the host saw a later one,
-- and the base of the next such session covers nothing but settled entries outside the client's backlog. A gap notice
-- just before midnight keeps its predecessor too, because the next night checks that notice.
--
-- A base that is too high is the evidence for `base_unearned`. So if a session that could be dropped has a base that
-- covers more than that, it and all later sessions are kept for the time `session_retention`. The same holds for a
-- session that has delivered an unsettled entry which the next base fails to cover, because the next night may find it
-- repeated.
WITH marked AS (
    SELECT *,
        {{ each(item('base', '#') ~ ' >= greatest(1, least(pending#, ' ~ lookup('#', settled, 0) ~ '))', ' OR ') }}
        OR (gap AND wall >= {{ margin_start }}) AS covers_unsettled
    FROM {{ ref('logged_sessions') }}
    LEFT JOIN (
        SELECT DISTINCT client, epoch, true AS has_unsettled FROM {{ ref('claims') }}
        WHERE reported AND message IS NOT NULL AND {{ n_of('id') }} >= {{ lookup(slot_of('id'), settled, 0) }}) unsettled
        USING (client, epoch)
    LEFT JOIN (
        SELECT client, {{ each('min(if(' ~ slot_of('id') ~ ' = #, ' ~ n_of('id') ~ ', NULL)) AS pending#') }}
        FROM {{ ref('next_backlog') }} GROUP BY client) oldest USING (client)),
linked AS (
    SELECT *, min(if(seen, session, NULL)) OVER later AS next_seen,
        min(if(seen AND covers_unsettled, session, NULL)) OVER later AS next_unsettled
    FROM marked
    WINDOW later AS (PARTITION BY client ORDER BY session DESC ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING))
SELECT session, client, epoch, station, opening, previous_epoch, cursor, gap, base, spool, wall, seen, follows_settled
FROM (
    SELECT *,
        min(if((has_unsettled OR (covers_unsettled AND seen AND wall >= {{ until - session_retention }}))
            AND NOT is_needed, session, NULL)) OVER (PARTITION BY client) AS first_suspect
    FROM (SELECT *, next_seen IS NULL OR coalesce(next_seen = next_unsettled, false) AS is_needed FROM linked))
WHERE is_needed OR session >= first_suspect

-- view dropped_sessions
-- One row for each session, as client and epoch, that is not carried to the next night.
SELECT DISTINCT client, epoch
FROM {{ ref('logged_sessions') }} ANTI JOIN {{ ref('kept_sessions') }} USING (client, epoch)

-- query sessionless_clients
-- One row for each incarnation without a session, which `has_joined` if it has a BIND or JOIN entry. The stations
-- restate such an incarnation, so it must stay known after that entry is settled. For example, bob's first phone gets
-- its BIND on Monday, loses the connection before its session begins, and stays away for a week.
SELECT c.client, j.client IS NOT NULL AS has_joined
FROM {{ ref('clients') }} c ANTI JOIN {{ ref('kept_sessions') }} s ON s.client = c.client
LEFT JOIN {{ ref('joins') }} j ON j.client = c.client
WHERE c.incarnation <> 0

-- query carried_session
-- One row for each session that is carried, as a `session` event. If its predecessor is dropped, the reference to that
-- is cleared, so that the next night does not raise a doubt about the predecessor. It stays cleared if the
-- session's own event is read again.
SELECT station, wall, client, epoch, opening, if(is_cleared, 0, previous_epoch) AS previous_epoch,
    if(is_cleared, 0, cursor) AS cursor, if(gap, 1, 0) AS gap, base, spool
FROM (
    SELECT s.*, d.epoch IS NOT NULL
        OR (s.follows_settled AND s.previous_epoch < min(s.epoch) OVER (PARTITION BY s.client)) AS is_cleared
    FROM {{ ref('kept_sessions') }} s
    LEFT JOIN {{ ref('dropped_sessions') }} d ON d.client = s.client AND d.epoch = s.previous_epoch)
ORDER BY session

-- query carried_resumed if any('resumptions')
-- One row for each carried session that began with a resume token, as a `resumed` event.
SELECT station, wall, client, epoch, if(alone, 1, 0) AS alone, acked
FROM {{ ref('resumptions') }} SEMI JOIN {{ ref('kept_sessions') }} USING (client, epoch)
ORDER BY client, epoch, station

-- query carried_token if any('token_events')
-- One row for each carried session for which the host's own report of what it had received is logged, as a `token`
-- event.
SELECT station, wall, client, epoch, given
FROM {{ ref('resumptions') }} SEMI JOIN {{ ref('kept_sessions') }} USING (client, epoch)
WHERE given IS NOT NULL
ORDER BY client, epoch, station

-- query carried_duplicate if any('duplicate_events') and any('next_backlog')
-- One row for each entry of the next backlog and each station that marked it as a duplicate, as a `duplicate` event.
SELECT d.station, min(d.wall) AS wall, min_by(d.position, d.wall) AS position, d.slot, d.n
FROM {{ ref('duplicate_events') }} d SEMI JOIN {{ ref('next_carried_ids') }} b ON b.id = {{ id('d.slot', 'd.n') }}
GROUP BY d.station, d.slot, d.n
ORDER BY d.station, d.slot, d.n

-- query carried_ack
-- One row for each carried session that has an acknowledgement, with the highest one, as an `ack` event. Later sessions
-- whose start is in no log have a row too. If only a send shows that the host has seen a session, that session gets an
-- acknowledgement of its opening, because the send will be settled.
SELECT max_by(a.station, a.cursor) AS station, max_by(a.wall, a.cursor) AS wall, a.client, a.epoch,
    max(a.cursor) AS cursor
FROM {{ ref('acks') }} a
LEFT JOIN (SELECT DISTINCT client, epoch FROM {{ ref('kept_sessions') }}) k ON k.client = a.client AND k.epoch = a.epoch
LEFT JOIN (SELECT client, max(epoch) AS epoch FROM {{ ref('kept_sessions') }} GROUP BY client) latest
    ON latest.client = a.client
WHERE k.client IS NOT NULL OR (a.epoch > coalesce(latest.epoch, 0) AND a.epoch <> {{ UNKNOWN_EPOCH }})
GROUP BY a.client, a.epoch
UNION ALL
SELECT station, wall, client, epoch, opening
FROM {{ ref('kept_sessions') }} ANTI JOIN {{ ref('acks') }} USING (client, epoch) WHERE seen
ORDER BY client, epoch, station

-- query carried_unacked if any('unacked_events')
-- One row for each ended session whose host may yet report more of its frames, as an `unacked` event.
SELECT station, wall, client, epoch, greatest(cursor, acked) AS cursor, last, entries
FROM {{ ref('ended_sessions') }} u
SEMI JOIN {{ ref('client_starts') }} l ON l.client = u.client AND l.is_active
ANTI JOIN {{ ref('logged_sessions') }} n ON n.client = u.client AND n.epoch > u.epoch AND n.seen
WHERE last > acked
ORDER BY client, epoch, station

-- query carried_member
-- One row for each `member` event. Enrolments, expiries and departures are carried until the host is forgotten.
SELECT station, wall, client, what, base FROM {{ ref('members') }} ORDER BY client, station, wall, what

-- query carried_closed if cuts
-- One row for each `closed` event. All records of a station's end are carried.
SELECT station, wall, slot, heir, cut FROM {{ ref('closed_events') }} ORDER BY slot, station, wall, heir, cut

-- query carried_lossy if any('lossy_events')
-- One row for each station whose loss was announced, with the first `lossy` event. It explains the notices that follow.
SELECT min(station) AS station, min(wall) AS wall, slot FROM {{ ref('lossy_events') }} GROUP BY slot ORDER BY slot

-- query carried_body_lost if any('body_lost_events') and any('next_backlog')
-- One row for each entry of the next backlog and each station that has lost its body, as a `body_lost` event.
SELECT e.station, min(e.wall) AS wall, e.slot, e.n
FROM {{ ref('body_lost_events') }} e SEMI JOIN {{ ref('next_backlog') }} b ON b.id = {{ id('e.slot', 'e.n') }}
GROUP BY e.station, e.slot, e.n
ORDER BY e.station, e.slot, e.n

-- table needed_changes if any('changes')
-- One row for each change of a subscription that the next night needs.
--
-- A change `is_old` once it is settled and precedes all unsettled entries at every station. The others all have a row;
-- the next night reads them again or finds them in the backlog. Of the old changes of a client and topic only the last
-- has a row, and only if it is a SUB that had not ended before the client's first carried session.
WITH unsettled
    AS (SELECT {{ each('min(position#) AS position#') }}
        FROM {{ ref('entries') }} WHERE n >= {{ lookup('slot', settled, 0) }}),
covered AS (
    SELECT DISTINCT client, topic, change
    FROM {{ ref('change_ids') }} ANTI JOIN {{ ref('next_backlog') }} USING (client, id)
    WHERE {{ n_of('id') }} < {{ lookup(slot_of('id'), settled, 0) }}),
aged AS (
    SELECT c.client, c.topic, c.change, c.turn, c.is_sub, c.is_inherited,
        (s.change IS NOT NULL OR (c.is_carried AND c.is_settled AND NOT c.is_backlog))
            AND {{ each('coalesce(c.position# < u.position#, true)', ' AND ') }} AS is_old
    FROM {{ ref('changes') }} c LEFT JOIN covered s USING (client, topic, change) CROSS JOIN unsettled u),
ranked AS (SELECT *, max(if(is_old, turn, NULL)) OVER (PARTITION BY client, topic) AS last_old FROM aged)
SELECT c.client, c.topic, c.change, c.is_old, c.is_inherited
FROM ranked c
{% if any('subscription_ends') %}
LEFT JOIN {{ ref('subscription_ends') }} x USING (client, topic, change)
LEFT JOIN (SELECT client, min(epoch) AS epoch FROM {{ ref('kept_sessions') }} GROUP BY client) k ON k.client = c.client
{% endif %}
WHERE NOT c.is_old OR (c.turn = c.last_old AND c.is_sub
    {% if any('subscription_ends') %}
    AND NOT coalesce(x.final_epoch
        < coalesce(k.epoch, {{ NEVER }}) + if(x.final_cursor = {{ BEFORE }} AND k.epoch IS NOT NULL, 1, 0),
    false)
    {% endif %})

-- query carried_subscribed if any('needed_changes')
-- One row for each entry of each old or inherited SUB that the next night needs, as a `subscribed` event.
SELECT {{ slot_of('id') }} AS station, 0 AS wall, client, topic, {{ slot_of('id') }} AS slot, {{ n_of('id') }} AS n
FROM {{ ref('needed_changes') }} JOIN {{ ref('change_ids') }} USING (client, topic, change) WHERE is_old OR is_inherited
ORDER BY client, topic, slot, n

-- query carried_inherited if any('inheritances') and any('needed_changes')
-- One row for each client with an inherited SUB whose positions still matter, as an `inherited` event that names no
-- former incarnation, because it has been checked.
SELECT station, wall, client, join_order, 0 AS former, delivered, ended_topics
FROM {{ ref('inheritances') }}
SEMI JOIN (SELECT client FROM {{ ref('needed_changes') }} WHERE is_inherited AND NOT is_old) n USING (client)
WHERE NOT is_superseded
ORDER BY client, join_order, station

-- query carried_ended if any('changes') and (any('logged_ends') or any('subscription_ends'))
-- One row for each end of a subscription that the next night needs, as an `ended` event. An end is carried as it was
-- logged unless its session is dropped. If its session is dropped, or it ended all of the host's subscriptions, it is
-- carried as its outcome: the certain end of each SUB that is still needed.
SELECT station, wall, client, topic, slot, n, epoch, cursor, last
FROM (
    SELECT x.station, x.wall, x.client, x.topic, x.slot, x.n, x.epoch, x.cursor, x.last, 0 AS source
    FROM {{ ref('logged_ends') }} x
    ANTI JOIN {{ ref('dropped_sessions') }} d ON d.client = x.client AND d.epoch = x.epoch
    LEFT JOIN (SELECT DISTINCT client, id
        FROM {{ ref('change_ids') }} SEMI JOIN {{ ref('needed_changes') }} USING (client, topic, change)) i
        ON i.client = x.client AND i.id = {{ id('x.slot', 'x.n') }}
    WHERE NOT x.is_stale AND NOT x.is_void AND (x.slot = 0 OR i.id IS NOT NULL)
    UNION ALL
    SELECT {{ slot_of('x.change') }}, 0, x.client, x.topic, {{ slot_of('x.change') }}, {{ n_of('x.change') }},
        x.final_epoch,
        x.final_cursor, x.last, 1
    FROM {{ ref('subscription_ends') }} x
    SEMI JOIN {{ ref('needed_changes') }} USING (client, topic, change)
    LEFT JOIN {{ ref('dropped_sessions') }} d ON d.client = x.client AND d.epoch = x.final_epoch
    WHERE x.final_epoch IS NOT NULL AND (x.is_reset OR d.epoch IS NOT NULL)
    UNION ALL
    -- No other station need log an end that the host confirmed before it failed over. Without its session, it is certain.
    SELECT x.station, x.wall, x.client, x.topic, x.slot, x.n, x.epoch, x.cursor, x.last, 2
    FROM {{ ref('logged_ends') }} x
    SEMI JOIN {{ ref('dropped_sessions') }} d ON d.client = x.client AND d.epoch = x.epoch
    SEMI JOIN {{ ref('subscription_ends') }} e
        ON e.client = x.client AND e.topic = x.topic AND e.epoch = x.epoch AND e.final_epoch IS NULL
    WHERE x.is_unconfirmed AND NOT x.is_stale AND NOT x.is_void)
ORDER BY source, client, epoch, cursor, slot, n, wall, station

-- query carried_posted if any('posts')
-- One row for each station mail that is in flight, and for each station's last post, as a `posted` event with its whole
-- header. The last post tells the next night up to which number this one has checked. Its addressee is 0 unless it is
-- in flight.
SELECT p.slot AS station, p.wall, p.n, if(p.is_in_flight, p.addressee, 0) AS addressee, p.after, p.size,
    collect_list({{ id('h.origin', 'h.value') }}) AS header
FROM {{ ref('mail_outcomes') }} p
JOIN {{ ref('mail_origins') }} o ON o.slot = p.slot
LEFT JOIN {{ ref('mail_headers') }} h ON h.post = p.log AND h.origin <> p.slot AND h.value > 0
WHERE p.is_in_flight OR p.n = o.highest
GROUP BY p.slot, p.wall, p.n, p.is_in_flight, p.addressee, p.after, p.size, p.log
ORDER BY p.slot, p.n, p.log

-- query carried_arrived if any('arrivals')
-- One row for each mail that arrived before its sender logged it, and for each station's last arrival, as an `arrived`
-- event.
SELECT a.station, a.wall, a.position, a.slot, a.n
FROM {{ ref('arrivals') }} a JOIN {{ ref('mail_origins') }} o ON o.slot = a.slot
JOIN {{ ref('inboxes') }} i ON i.station = a.station
WHERE a.position = i.highest OR (a.post IS NULL AND a.n > o.highest AND NOT {{ among('a.slot', ended) }})
ORDER BY a.station, a.position, a.log

-- query forgettable_hosts if has_departures and restatements and all_have_restated
-- One row for each host that has left or was revoked, and that nothing mentions any more (see forgetting.py). The
-- segments from `recent_from` on have each station's last restatement, and all unsettled entries.
--
-- A message in a backlog keeps its sender and the owner of its topic, because its delivery is reported with their
-- names. A journal keeps its host, because it would otherwise be taken for that of the next host with the same name.
WITH mentioned AS (
    SELECT host FROM {{ ref('clients') }} SEMI JOIN {{ ref('files') }} USING (client)
    {% for event in ('order', 'session', 'ack', 'member', 'handoff', 'ended', 'subscribed', 'live', 'resumed',
        'restated_host') if any(event ~ '_events') %}
    UNION ALL
    SELECT host FROM {{ ref(event ~ '_events') }} WHERE seg >= {{ lookup('station', recent_from, 1) }}
    {% endfor %}
    {% if any('next_backlog') %}
    UNION ALL
    SELECT host FROM {{ ref('clients') }} SEMI JOIN {{ ref('next_backlog') }} USING (client)
    UNION ALL
    SELECT if(v.is_sender, c.host, x.addressee % {{ FAMILIES_FROM }})
    FROM {{ ref('known_entries') }} x SEMI JOIN {{ ref('next_backlog') }} b ON b.id = x.id
    LEFT JOIN {{ ref('clients') }} c ON c.client = x.client
    CROSS JOIN (VALUES (true), (false)) AS v (is_sender)
    {% endif %})
SELECT host
FROM (
    SELECT host, true AS is_mentioned FROM mentioned
    UNION ALL
    SELECT host, false FROM {{ ref('member_events') }} WHERE what = {{ LEFT }} AND host <> 0)
GROUP BY host
HAVING NOT bool_or(is_mentioned)
