-- Checks that every host acknowledges each of its messages exactly once.
--
-- A message is missing if the host is past it, never acknowledged it and was not notified of a gap. The host is past it
-- if a base covers it or the host acknowledged a later entry of its origin. Otherwise it is pending.

-- view audience_members
-- One row for each row of `client_starts` and each audience that needs no subscription: everybody, and its own host.
SELECT *, {{ TO_ALL }} AS scope, 0 AS target FROM {{ ref('client_starts') }}
UNION ALL
SELECT *, {{ TO_HOST }}, host FROM {{ ref('client_starts') }}

-- view required_deliveries
-- One row for each client and each message that it must receive: the broadcasts and direct messages after its starting
-- point, those in its carried backlog, and what its subscriptions require. A contested message has no row, because some
-- stations deliver it and others only its refusal.
--
-- No other station can deliver a message beyond the cut of a lost one. It has a row only if a base at the lost station
-- has marked it as delivered, and neither a spool nor a resent copy explains that.
WITH required AS (
    SELECT * FROM {{ ref('messages') }}
    WHERE (is_within_cut OR {{ among(slot_of('message'), lost) }}) AND NOT is_contested),
addressed AS (
    SELECT a.client, m.message
    FROM {{ ref('audience_members') }} a JOIN required m ON m.scope = a.scope AND m.target = a.target
    WHERE NOT m.is_backlog AND {{ n_of('m.message') }} > {{ pick('a.start', slot_of('m.message')) }}
    {% if any('carried_pending') %}
    UNION ALL
    SELECT {{ 'DISTINCT' if any('aliases') }} client, message
    FROM {{ ref('backlog') }} SEMI JOIN required USING (message) WHERE scope IN ({{ TO_ALL }}, {{ TO_HOST }})
    {% endif %}
    {% if any('subscribed_messages') %}
    UNION ALL
    SELECT client, message FROM {{ ref('subscribed_messages') }} SEMI JOIN required USING (message)
    {% endif %})
SELECT d.client, d.message FROM addressed d
{% if lost %}
LEFT JOIN (
    SELECT client, slot, max(final_base) AS marked FROM {{ ref('bases') }} WHERE seen AND station = slot
    GROUP BY client, slot) b ON b.client = d.client AND b.slot = {{ slot_of('d.message') }}
LEFT JOIN (SELECT DISTINCT client, id FROM {{ ref('spools') }}) w ON w.client = d.client AND w.id = d.message
LEFT JOIN {{ ref('aliases') }} r ON r.id = d.message
WHERE {{ n_of('d.message') }} <= {{ lookup(slot_of('d.message'), cuts, NEVER) }}
    OR ({{ n_of('d.message') }} <= b.marked AND w.id IS NULL AND r.id IS NULL)
{% endif %}

-- view required_and_acked
-- One row for each message that a client must receive (`is_required`), and one for each acknowledged delivery. Summed
-- by client and message, `acks` and `claimed` both count the deliveries. They differ only for a client with a journal,
-- for which `acks` counts the journal's rows and `claimed` the stations' claims.
SELECT client, message, 0 AS acks, 0 AS claimed, true AS is_required FROM {{ ref('required_deliveries') }}
UNION ALL
SELECT client, message, 1, if(station = 0, 0, 1), false FROM {{ ref('deliveries') }} WHERE acked AND message IS NOT NULL
{% if any('journals') %}
UNION ALL
SELECT client, message, 0, 1, false FROM {{ ref('journal_claims') }} WHERE acked AND message IS NOT NULL
{% endif %}

-- table mismatched_stretches
-- One row for each client and each `stretch` of consecutive message ids in which the client did not acknowledge exactly
-- what it must receive. In all other stretches the counts and the salted hashes of both sides cancel out. Deliveries
-- are thus summed up where they are stored, and only these stretches are matched message by message.
SELECT client, shiftright(message, {{ bucket_bits }}) AS stretch
FROM {{ ref('required_and_acked') }}
GROUP BY client, shiftright(message, {{ bucket_bits }})
HAVING bool_or(acks <> claimed) OR sum(if(is_required, 1, -1)) <> 0
    OR bit_xor({{ hash_function }}({{ salt }}, message)) <> 0

-- table mismatched_messages if any('mismatched_stretches')
-- One row for each client and each message that it acknowledged more than once, or that it must receive and has not
-- acknowledged. With a journal, a required message also has a row if only the journal or only the stations show it.
SELECT g.client, g.message, sum(g.acks) AS acks, sum(g.claimed) AS claimed, bool_or(g.is_required) AS is_required
FROM {{ ref('required_and_acked') }} g
SEMI JOIN {{ ref('mismatched_stretches') }} u
    ON u.client = g.client AND u.stretch = shiftright(g.message, {{ bucket_bits }})
GROUP BY g.client, g.message
HAVING sum(g.acks) > 1 OR (bool_or(g.is_required) AND (sum(g.acks) = 0 OR sum(g.claimed) = 0))

-- check duplicate if any('mismatched_messages', 'acks > 1')
-- says host {host} acknowledged {message} {acks} times: at {other_place:place} ({first_station:source}) and {place:place} ({station:source})
-- Finds a message that a client acknowledged more than once. After the loss of a station, an agent without a resume
-- token may fail to recognise a resent message by its id, so two deliveries under different ids are then undecided.
-- Example: bob acknowledges m at station 1 and moves to station 2, whose base does not cover m. He acknowledges m
-- again.
SELECT client, id AS message, acks, station, place, wall, first_place AS other_place, first_station,
    message_count AS count,
    if(id <> first_id AND {{ 'true' if lost else 'false' }}, 'undecided', 'violation') AS severity
FROM (
    SELECT d.*, b.acks, b.message_count, row_number() OVER same AS turn, first_value(d.place) OVER same AS first_place,
        first_value(d.station) OVER same AS first_station, first_value(d.id) OVER same AS first_id
    FROM {{ ref('deliveries') }} d
    JOIN {{ with_counts(ref('mismatched_messages')) }} b ON b.client = d.client AND b.message = d.message
    WHERE d.acked AND b.acks > 1
    WINDOW same AS (PARTITION BY d.client, d.message ORDER BY d.place, d.wall, d.station))
WHERE turn = 2

-- check duplicate if any('token_bases', 'base < given')
-- says host {host} received {message} again at {place:place} ({station:source}), although its resume token covered it
-- Finds a repeat whose first delivery was not acknowledged in its own session. The agent had not restarted, so its
-- application got the message twice.
-- Example: bob receives m at station 1, and fails over before he acknowledges it. His token covers m, but the base at
-- station 2 does not.
SELECT c.client, c.id AS message, c.station, c.place, c.wall, c.message_count AS count
FROM {{ with_counts(ref('claims')) }} c
JOIN {{ ref('token_bases') }} t ON t.client = c.client AND t.epoch = c.epoch AND t.station = c.station
    AND t.slot = {{ slot_of('c.id') }} AND t.continues
ANTI JOIN {{ ref('mismatched_messages') }} m
    ON m.client = c.client AND m.message = c.message AND greatest(m.acks, m.claimed) > 1
WHERE c.acked AND c.message IS NOT NULL AND {{ n_of('c.id') }} > t.base AND {{ n_of('c.id') }} <= t.given

-- table host_progress
-- One row for each client, origin (`slot`) and session that notified the client of a gap, with that session's
-- `notice_epoch` and `notice_base`. One more row, in which these are null and 0, stands for all its other sessions.
--
-- The other columns are entry numbers of that origin. `passed` is the highest entry that the client is past, by a base
-- or by an acknowledged delivery. `claimed` is the same without the journal's evidence. `unverified` is the highest
-- entry that is covered by the base of a session whose predecessor is in no log. If the client moved around midnight,
-- `before_move` is the highest entry that it had passed in an earlier session, by the stations' logs and also by its
-- journal if it has one.
--
-- `kept` is the highest entry that the client had passed before the notice, so the notice excuses only the entries in
-- (`kept`, `notice_base`]. For example, if bob's session 2 skips m and he expires a week later, m is still lost.
-- `kept_claimed` is the same without the journal's evidence.
--
-- A new device's first session is logged only once the device confirms it. If the host has expired in between, the
-- session's base already covers what the expiry discarded, or a part of that if another station has decided it. The
-- session delivers nothing, and the next one must bring the notice.
WITH expired_while_joining AS (
    SELECT s.session, {{ each('max(least(' ~ item('m.base', '#') ~ ', ' ~ item('s.base', '#') ~ ')) AS base#') }}
    FROM {{ ref('client_starts') }} l
    JOIN {{ ref('logged_sessions') }} s ON s.client = l.client AND s.reported <= 0
        AND (s.session = l.first_session OR s.previous_epoch = 0)
    JOIN {{ ref('members') }} m ON m.host = s.host AND m.what = {{ EXPIRED }}
    ANTI JOIN {{ ref('client_starts') }} older ON older.client = m.client AND older.turn < l.turn - 1
    ANTI JOIN {{ ref('logged_sessions') }} later
        ON later.client = s.client AND later.previous_epoch = s.epoch AND NOT later.gap
    WHERE (l.join_rank <> 0 OR s.opening = {{ JOINED_AT }})
        AND (m.wall < s.wall OR {{ each(item('s.base', '#') ~ ' >= ' ~ item('m.base', '#'), ' AND ') }})
    GROUP BY s.session),
sources AS (
    SELECT b.client, b.slot, b.epoch, b.final_base AS passed, b.final_base AS claimed,
        if(b.gap, b.base, coalesce({{ pick('x.base', 'b.slot') }}, 0)) AS notice_base,
        if(b.previous_epoch <> 0 AND p.epoch IS NULL, b.final_base, 0) AS unverified
    FROM {{ ref('bases') }} b
    LEFT JOIN {{ ref('logged_sessions') }} p ON p.client = b.client AND p.epoch = b.previous_epoch
    LEFT JOIN expired_while_joining x ON x.session = b.session
    WHERE b.seen
    UNION ALL
    SELECT l.client, b.slot, -1, 0, 0, b.base, 0
    FROM {{ ref('bases') }} b JOIN {{ ref('lineage') }} l ON l.ancestor = b.client
    WHERE b.seen AND b.gap AND l.client <> l.ancestor
    UNION ALL
    SELECT client, {{ slot_of('id') }}, epoch, {{ n_of('id') }}, if(station = 0, 0, {{ n_of('id') }}), 0, 0
    FROM {{ ref('deliveries') }} WHERE acked AND message IS NOT NULL
    {% if any('journals') %}
    UNION ALL
    SELECT client, {{ slot_of('id') }}, epoch, 0, {{ n_of('id') }}, 0, 0 FROM {{ ref('journal_claims') }}
    WHERE acked AND message IS NOT NULL
    {% endif %}),
by_session AS (
    SELECT client, slot, epoch, max(passed) AS passed, max(claimed) AS claimed, max(notice_base) AS notice_base,
        max(unverified) AS unverified,
    {% if any('clients_moved_at_midnight') %}
        if(epoch < max(moved_in), least(max(passed), max(claimed)), 0) AS before_move
    FROM sources
    LEFT JOIN (SELECT client, epoch AS moved_in FROM {{ ref('clients_moved_at_midnight') }}) z USING (client)
    {% else %}
        0 AS before_move
    FROM sources
    {% endif %}
    GROUP BY client, slot, epoch)
SELECT client, slot, max(passed) AS passed, max(claimed) AS claimed, max(unverified) AS unverified, notice_base,
    notice_epoch, min(kept) AS kept, min(kept_claimed) AS kept_claimed, max(before_move) AS before_move
FROM (
    SELECT *, coalesce(max(passed) OVER earlier, 0) AS kept, coalesce(max(claimed) OVER earlier, 0) AS kept_claimed,
        if(notice_base > 0, epoch, NULL) AS notice_epoch
    FROM by_session
    WINDOW earlier AS (PARTITION BY client, slot ORDER BY epoch ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING))
GROUP BY client, slot, notice_base, notice_epoch

-- view inherited_messages
-- One row for each client and each acknowledged delivery to an earlier incarnation of its line. The client may receive
-- that message again, but need not.
SELECT l.client, d.message
FROM {{ ref('deliveries') }} d JOIN {{ ref('lineage') }} l ON l.ancestor = d.client
WHERE l.client <> l.ancestor AND d.acked

-- view received_from_lost_station
-- One row for each client and each resent message that it has acknowledged under the id of an entry beyond the cut of a
-- lost station. If that station had suppressed the surviving entry as a duplicate, the client's token covers it too.
SELECT d.client, kept.message
FROM {{ ref('deliveries') }} d
JOIN {{ ref('messages') }} gone ON gone.message = d.message AND NOT gone.is_within_cut
JOIN {{ ref('messages') }} kept ON kept.client = gone.client AND kept.number = gone.number AND kept.is_within_cut
WHERE d.acked AND kept.kind = gone.kind

-- table undelivered if any('mismatched_messages', 'is_required AND (acks = 0 OR claimed = 0)')
-- One row for each client and each message that it must receive and has not acknowledged. `by_journal` marks a
-- message that the stations' logs do not show as delivered, although the client's journal has it or never records its
-- kind, as with a refusal. It `has_delivery` if the journal or a log has a delivery of it, and `is_claimed` if the
-- client is past it by the stations' logs alone. A vector covers a resent message if it covers any of its entries.
--
-- `outcome` is one of:
-- - 'pending': the client can still receive it. That includes a message that it seems to have passed in a move around
--   midnight, because the delivery may be in tomorrow's log. The move does not excuse what the client had passed
--   before, such as a message that bob's session skipped at noon, unless it was in a spool and could still be
--   delivered. The next night also decides if only the journal is past it, and that is ahead of the logs at midnight.
-- - 'inactive': the client is not past it, but has left, has expired or was replaced.
-- - 'notified': the client was notified of a gap that covers it, and had not passed any of its entries before.
-- - 'unverified': the client is past it, but the session that may have delivered it is in no log.
-- - 'missing': the client is past it, and none of the above explains that.
WITH unacknowledged AS (
    SELECT b.client, b.message, b.acks > 0 {{ 'OR excused.client IS NOT NULL' if any('journals') }} AS by_journal,
        b.acks > 0 OR b.claimed > 0 AS has_delivery
    FROM {{ ref('mismatched_messages') }} b
    {% if any('client_starts', 'turn > line') %}
    ANTI JOIN {{ ref('inherited_messages') }} i ON i.client = b.client AND i.message = b.message
    {% endif %}
    {% if lost and any('aliases') %}
    ANTI JOIN {{ ref('received_from_lost_station') }} r ON r.client = b.client AND r.message = b.message
    {% endif %}
    {% if any('journals') %}
    LEFT JOIN (
        SELECT j.client, x.message FROM {{ ref('journals') }} j JOIN {{ ref('clients') }} c USING (client)
        JOIN {{ ref('known_entries') }} x ON x.target = c.host AND x.kind = {{ Kind.REFUSED }}
        {% if any('withheld') %}
        UNION
        SELECT client, message
        FROM {{ ref('withheld') }} SEMI JOIN {{ ref('subscribed_messages') }} USING (client, session, message)
        {% endif %}) excused ON excused.client = b.client AND excused.message = b.message
    {% endif %}
    WHERE b.is_required AND (b.acks = 0 OR b.claimed = 0)),
covered AS (
    SELECT u.client, u.message, u.by_journal, u.has_delivery, l.is_active, min(x.hlc) AS hlc, min(x.wall) AS wall,
        bool_or(x.n <= if(u.by_journal, p.claimed, p.passed)) AS is_passed,
        coalesce(bool_or(x.n <= p.claimed), false) AS is_claimed,
        {{ 'bool_or(x.n <= b.base AND x.n > b.kept)' if any('journals') else 'false' }} AS has_unconfirmed_notice,
        min(if(x.n <= p.notice_base, p.notice_epoch, NULL)) < coalesce(
            min(if(x.n <= if(u.by_journal, p.kept_claimed, p.kept) {{ 'AND q.client IS NULL' if any('spools') }},
                p.notice_epoch, NULL)), {{ NEVER }}) AS is_notified,
        bool_or(x.n <= p.unverified) AS is_unverified, bool_or(x.n <= p.before_move) AS is_passed_before_move
    FROM unacknowledged u
    JOIN {{ ref('client_starts') }} l ON l.client = u.client
    JOIN {{ ref('known_entries') }} x ON x.message = u.message
    LEFT JOIN {{ ref('host_progress') }} p ON p.client = u.client AND p.slot = x.slot
    {% if any('journals') %}
    -- A journal may continue after the notice of a gap, although no station's log has confirmed that notice yet.
    -- The notice excuses nothing that the journal had passed (`kept`) in an earlier session.
    LEFT JOIN (
        SELECT g.client, g.slot, g.base, coalesce(max({{ n_of('j.id') }}), 0) AS kept
        FROM {{ ref('bases') }} g
        LEFT JOIN {{ ref('journal_rows') }} j
            ON j.client = g.client AND {{ slot_of('j.id') }} = g.slot AND j.epoch < g.epoch AND j.acked
        WHERE g.gap AND NOT g.seen GROUP BY g.client, g.slot, g.base, g.epoch) b
        ON b.client = u.client AND b.slot = x.slot
    {% endif %}
    {% if any('spools') %}
    -- A base covers its session's spool, but the host has not passed what still waited there when the gap came.
    LEFT JOIN (
        SELECT DISTINCT w.client, w.message
        FROM {{ ref('spools') }} w
        JOIN {{ ref('logged_sessions') }} g ON g.client = w.client AND g.previous_epoch = w.epoch
        WHERE g.gap AND w.position > g.cursor) q ON q.client = u.client AND q.message = u.message
    {% endif %}
    GROUP BY u.client, u.message, u.by_journal, u.has_delivery, l.is_active
    HAVING bool_and(x.n > {{ pick('l.start', 'x.slot') }}))
SELECT c.client, c.message, c.by_journal, c.has_delivery, c.is_claimed, c.hlc, c.wall,
    coalesce(c.has_unconfirmed_notice, false) AS has_unconfirmed_notice,
    CASE
        WHEN NOT coalesce(c.is_passed, false) {{ 'OR w.client IS NOT NULL' if any('spools') }}
            THEN if(c.is_active, 'pending', 'inactive')
        WHEN c.is_notified THEN 'notified'
        WHEN c.has_unconfirmed_notice AND NOT c.is_claimed THEN if(c.is_active, 'pending', 'inactive')
        {% if any('clients_moved_at_midnight') %}
        WHEN z.client IS NOT NULL AND (NOT c.is_passed_before_move {{ 'OR y.client IS NOT NULL' if any('spools') }})
            THEN 'pending'
        {% endif %}
        {% if any('clients_ahead') %}WHEN NOT c.is_claimed AND a.wall >= {{ margin_start }} THEN 'pending'{% endif %}
        WHEN c.is_unverified THEN 'unverified'
        ELSE 'missing'
    END AS outcome
FROM covered c
{% if any('clients_ahead') %}LEFT JOIN {{ ref('clients_ahead') }} a ON a.client = c.client{% endif %}
{% if any('clients_moved_at_midnight') %}
LEFT JOIN {{ ref('clients_moved_at_midnight') }} z ON z.client = c.client
{% if any('spools') %}
LEFT JOIN (SELECT DISTINCT client, message FROM {{ ref('spools') }}) y ON y.client = c.client AND y.message = c.message
{% endif %}
{% endif %}
{% if any('spools') %}
-- What waits in the spool of the client's current session is pending, although the base covers it.
LEFT JOIN (
    SELECT DISTINCT p.client, p.message
    FROM {{ ref('spooled') }} p
    JOIN (SELECT coalesce(max(if(seen, session, NULL)), max(session)) AS session FROM {{ ref('logged_sessions') }}
        GROUP BY client) latest
        ON latest.session = p.session
    JOIN {{ ref('sessions') }} s ON s.session = p.session
    WHERE p.position > s.acked) w ON w.client = c.client AND w.message = c.message
{% endif %}

-- view pending if any('undelivered')
-- One row for each client and each message that it must receive and is still waiting for.
SELECT client, message, hlc, has_unconfirmed_notice
FROM {{ ref('undelivered') }} WHERE outcome = 'pending' AND NOT by_journal

-- table skipped_undelivered if any('undelivered', "outcome IN ('missing', 'unverified')")
-- One row for each client and each message that it went past without acknowledging it, with the first session whose
-- base covers the message, if there is one. Here `place` is only that session's epoch, without a position.
--
-- `outcome` is 'unverified' if the message overlaps a gap (see unchecked.sql), and otherwise 'missing'. Such a message
-- has no row if the client passed it on an earlier day.
WITH passed AS (
{% if any('exposed_clients') %}
    SELECT u.client, u.message, u.by_journal, u.has_delivery, u.wall,
        if(d.client IS NULL, u.outcome, 'unverified') AS outcome
    FROM {{ ref('undelivered') }} u
    LEFT JOIN {{ ref('unchecked_messages') }} d ON d.client = u.client AND d.message = u.message
    WHERE u.outcome IN ('missing', 'unverified') AND coalesce(d.is_new OR d.is_pending, true)
{% else %}
    SELECT * FROM {{ ref('undelivered') }} WHERE outcome IN ('missing', 'unverified')
{% endif %}),
covering AS (
    SELECT u.client, u.message, u.outcome, u.by_journal, u.has_delivery, u.wall, min(b.session) AS session
    FROM passed u
    JOIN {{ ref('known_entries') }} x ON x.message = u.message
    LEFT JOIN {{ ref('bases') }} b ON b.client = u.client AND b.slot = x.slot AND b.seen AND b.final_base >= x.n
    GROUP BY u.client, u.message, u.outcome, u.by_journal, u.has_delivery, u.wall)
SELECT c.client, c.message, c.outcome, c.by_journal, c.has_delivery, s.station, s.epoch AS place, s.previous_epoch,
    coalesce(s.wall, c.wall) AS wall, c.message_count AS count,
    if(s.epoch IS NULL,
        concat('it has acknowledged later messages of station ', {{ slot_of('c.message') }}),
        concat('session ', s.epoch, ' at station ', s.station, ' marks it as delivered')) AS reason
FROM {{ with_counts('covering') }} c LEFT JOIN {{ ref('logged_sessions') }} s ON s.session = c.session

-- check missing if any('skipped_undelivered')
-- says host {host} never acknowledged {message}, and {reason}
-- Finds a lost message: a host went past a message that it had to receive, never acknowledged it, and was not notified
-- of a gap. `station` is that of the session which covers it, or else the one that counts it as acknowledged.
-- Example: ada broadcasts m while bob is away. He returns at station 2, whose base for his session already covers m.
SELECT k.client, k.message, k.place, k.wall, k.reason, k.count,
    {{ 'coalesce(k.station, c.station)' if any('journals') else 'k.station' }} AS station
FROM {{ ref('skipped_undelivered') }} k
{% if any('journals') %}
LEFT JOIN (
    SELECT client, message, min(station) AS station FROM {{ ref('journal_claims') }} WHERE acked AND log IS NULL
    GROUP BY client, message) c ON c.client = k.client AND c.message = k.message
{% endif %}
WHERE k.outcome = 'missing' AND NOT (k.by_journal AND k.has_delivery)

-- check unverified if any('skipped_undelivered')
-- says no log shows that host {host} acknowledged {message}, although {reason}; {lack}
-- Finds a lack of evidence: a host is past a message that no log shows it to have acknowledged, but the log that would
-- show the delivery is incomplete.
-- Example: bob's session 2 at station 2 has a base that covers m, and the segment with his session 1 at station 1 is
-- missing.
SELECT DISTINCT 'undecided' AS severity, k.client, k.message, k.station, k.place, k.wall, k.reason, k.count,
    if(k.previous_epoch > 0 AND k.previous_epoch < {{ EPOCH_LIMIT // 2 }} AND p.client IS NULL,
        concat('the log of its earlier session ', k.previous_epoch, ' is missing'),
        'the log of the session that had to deliver it is incomplete') AS lack
FROM {{ ref('skipped_undelivered') }} k
LEFT JOIN {{ ref('logged_sessions') }} p ON p.client = k.client AND p.epoch = k.previous_epoch
WHERE k.outcome = 'unverified' AND NOT k.by_journal

-- check given_unclaimed if any('journals') and any('skipped_undelivered')
-- says host {host} never acknowledged {message}, and {reason}; only the journal has it, and nobody has signed that
-- Finds a message that the stations skipped according to their logs, but that the host's journal has. Journals are not
-- signed, so this is undecided.
-- Example: bob acknowledges nothing at station 1, and his next base at station 2 covers m. His journal has m.
SELECT 'undecided' AS severity, client, message, station, place, wall, reason, count
FROM {{ ref('skipped_undelivered') }}
WHERE outcome = 'missing' AND by_journal AND has_delivery

-- view settled_repeats if any('carried_last_acks')
-- One row for each session and origin of which it repeats settled messages. `message` is the last one that the client
-- had acknowledged, in session `earlier`. No deliveries are derived for settled entries, so only the base or the spool
-- can show this. No base covers an entry beyond the cut of a lost station.
SELECT s.session, s.client, s.epoch, s.station, s.wall, {{ id('m.slot', 'm.n') }} AS message, m.epoch AS earlier
FROM {{ ref('logged_sessions') }} s JOIN {{ ref('carried_last_acks') }} m ON m.client = s.client AND m.epoch < s.epoch
{% if any('spools') %}
LEFT JOIN {{ ref('spools') }} w ON w.session = s.session AND w.id = {{ id('m.slot', 'm.n') }}
{% endif %}
WHERE (s.reported > 0 AND {{ item('s.base', 'm.slot') }} < m.n AND m.n <= {{ lookup('m.slot', cuts, NEVER) }})
    {{ 'OR w.position <= s.reported' if any('spools') }}

-- check base_too_low if any('carried_last_acks')
-- says session {place} of host {host} at station {station} begins before {message}, which the host had acknowledged in session {earlier} on an earlier day
-- Finds a session that begins before a settled message which the host had acknowledged on an earlier day, and so
-- delivers it again. The first such session of the day has a row, whatever the sessions of earlier days did.
-- Example: bob acknowledges m on Monday. On Tuesday he acknowledges positions of a new session whose base is below m.
SELECT client, min_by(station, session) AS station, min(epoch) AS place, min(wall) AS wall, message, earlier
FROM {{ ref('settled_repeats') }}
GROUP BY client, message, earlier, wall >= {{ unaudited_from }}

-- table lowered_bases
-- One row for each session and origin for which the base is below `marked`, the highest entry that the client's
-- sessions so far have marked as delivered for good.
SELECT client, epoch, slot, marked
FROM (
    SELECT client, epoch, slot, base,
        max(if(seen, final_base, 0)) OVER (PARTITION BY client, slot ORDER BY session) AS marked
    FROM {{ ref('bases') }})
WHERE base < marked

-- check base_too_low if floor and any('lowered_bases') and any('differing_stretches', 'sent > owed')
-- says session {place} of host {host} at station {station} begins before {message}, which the host had passed on an earlier day, and has more messages than it owed
-- Finds a repeat of settled messages whose acknowledgement no night has carried, so only the bases and a count show it.
-- Example: bob expires on Monday, and reports on Tuesday that he has m. On Wednesday, a session sends m again.
SELECT b.client, min(d.station) AS station, b.epoch AS place, min(d.wall) AS wall,
    {{ id('b.slot', 'b.marked') }} AS message
FROM {{ ref('lowered_bases') }} b
JOIN {{ ref('mismatched_counts') }} d ON d.client = b.client AND d.epoch = b.epoch AND d.sent > d.owed
ANTI JOIN {{ ref('settled_repeats') }} r ON r.client = b.client AND r.epoch = b.epoch
WHERE b.marked < {{ lookup('b.slot', floor, 0) }} AND b.marked <= {{ lookup('b.slot', cuts, NEVER) }}
GROUP BY b.client, b.epoch, b.slot, b.marked

-- check base_unearned if any('lowered_bases')
-- says session {marking_epoch} of host {host} at station {station} marks {message} as delivered, but it was delivered in session {epoch}
-- Finds a session whose base marked a message as delivered that the host received only in a later session.
-- Example: the base of bob's session 2 covers m, which he has not received. His session 3 has a lower base and delivers
-- m.
SELECT d.client, d.id AS message, d.epoch, d.place, d.wall, min(b.epoch) AS marking_epoch,
    min_by(b.station, b.session) AS station
FROM {{ ref('deliveries') }} d
JOIN {{ ref('lowered_bases') }} r ON r.client = d.client AND r.epoch = d.epoch AND r.slot = {{ slot_of('d.id') }}
    AND {{ n_of('d.id') }} <= r.marked
JOIN {{ ref('bases') }} b ON b.client = r.client AND b.slot = r.slot AND b.seen AND b.final_base >= {{ n_of('d.id') }}
WHERE d.acked AND d.position > 0 AND d.message IS NOT NULL
GROUP BY d.client, d.id, d.epoch, d.place, d.wall

-- table gap_notices if any('logged_sessions', 'gap AND seen')
-- One row for each session in which the host was notified of a gap, with the `reason` that allows the notice, or null.
-- The valid reasons are an expiry, a new incarnation and the loss of a station. `discarded` counts the messages that
-- were discarded during that absence, or is null if an earlier version has not counted them.
--
-- - An expiry explains one absence. If bob expires on Monday and acknowledges a new session on Tuesday, it does not
--   explain a notice on Friday. The log does not name the entry that publishes an expiry, so a session that begins at
--   another station within the margin may precede it (`racing`), unless nothing else explains that session's notice.
-- - If bob expires while the JOIN entry of his new device is in transit, the expiry names his old device, or none
--   at a station that lacks the BIND too. It explains the notice to the new one.
-- - The notices of a loss precede its `closed` event, and a `lossy` event announces them (`follows_announcement`). A
--   station before 0.6.0 logs none, so the next night decides about a notice just before midnight.
-- - A loss no longer explains a notice once the host has had a session without one, more than the grace period after
--   the loss. A station that was declared lost just as it retired ends with a successor, and counts if it is `lossy`.
{% set has_loss = lost or any('lossy_events', among('slot', cuts)) %}
WITH announced AS (SELECT slot, min(wall) AS wall FROM {{ ref('lossy_events') }} GROUP BY slot),
losses AS (
    SELECT wall FROM announced
    UNION ALL
    SELECT c.wall FROM {{ ref('closed_events') }} c LEFT JOIN announced y ON y.slot = c.slot
    WHERE c.heir = 0 OR y.slot IS NOT NULL),
inherited AS (
    SELECT DISTINCT l.client
    FROM {{ ref('client_starts') }} l JOIN {{ ref('incarnations') }} a ON a.host = l.host AND a.turn < l.turn
    JOIN {{ ref('members') }} m ON m.host = a.host
    WHERE m.what = {{ EXPIRED }} AND (m.client = a.client OR m.incarnation = 0)
        AND (l.join_id IS NULL OR {{ item('m.base', slot_of('l.join_id')) }} < {{ n_of('l.join_id') }})),
racing AS (
    SELECT p.session, m.station, m.wall
    FROM {{ ref('logged_sessions') }} p
    JOIN {{ ref('members') }} m ON m.host = p.host AND m.what = {{ EXPIRED }} AND m.station <> p.station
        AND p.wall BETWEEN m.wall AND m.wall + {{ margin }}
    LEFT JOIN {{ ref('logged_sessions') }} b ON b.client = p.client AND b.epoch = p.previous_epoch
    LEFT JOIN {{ ref('members') }} other ON other.host = p.host AND other.what = {{ EXPIRED }}
        AND other.wall < m.wall AND other.wall > coalesce(b.wall - {{ margin }}, 0)
    WHERE NOT p.gap OR other.host IS NOT NULL),
used_up AS (
    SELECT p.client, m.station, m.wall, min(p.epoch) AS epoch
    FROM {{ ref('logged_sessions') }} p
    JOIN {{ ref('members') }} m ON m.host = p.host AND m.what <> {{ ENROLLED }}
    ANTI JOIN racing r ON r.session = p.session AND r.station = m.station AND r.wall = m.wall
    WHERE p.reported > 0 AND p.wall > m.wall AND {{ item('p.base', 'm.station') }} > {{ item('m.base', 'm.station') }}
    GROUP BY p.client, m.station, m.wall),
after_expiry AS (
    SELECT DISTINCT s.session
    FROM {{ ref('logged_sessions') }} s
    JOIN {{ ref('members') }} m ON m.host = s.host AND m.what <> {{ ENROLLED }}
    ANTI JOIN used_up p ON p.client = s.client AND p.station = m.station AND p.wall = m.wall AND p.epoch < s.epoch
    {% if any('carried_last_acks') %}
    -- The last acknowledgement stands in for a session that is no longer carried. It says nothing about a notice of an
    -- earlier day, because the session before that notice may have been running when another station expired the host.
    ANTI JOIN (
        SELECT * FROM {{ ref('carried_last_acks') }} ANTI JOIN {{ ref('logged_sessions') }} USING (client, epoch)) k
        ON k.client = s.client AND k.epoch < s.epoch AND k.slot = m.station
        AND k.n > {{ item('m.base', 'm.station') }} AND s.wall >= {{ unaudited_from }}
    {% endif %}
    WHERE s.gap),
notices AS (
    SELECT s.session, s.client, s.station, s.epoch AS place, s.wall,
        l.has_expired AND e.session IS NOT NULL AS has_expired,
        i.client IS NOT NULL AND e.session IS NOT NULL AS inherits_expiry,
        s.session = l.first_session AND (
            l.has_rejoined OR NOT l.is_enrolled {% if floor %}OR s.opening = {{ JOINED_AT }}{% endif %}) AS is_new,
        {{ 'coalesce(s.wall >= y.wall - ' ~ margin ~ ', false)' if any('lossy_events') else 'false' }}
            AS follows_announcement
        {% if lost or any('lossy_events') %}, p.epoch IS NULL AS may_follow_loss{% endif %}
    FROM {{ ref('logged_sessions') }} s JOIN {{ ref('client_starts') }} l ON l.client = s.client
    LEFT JOIN inherited i ON i.client = s.client
    LEFT JOIN after_expiry e ON e.session = s.session
    {% if any('lossy_events') %}
    CROSS JOIN (SELECT min(wall) AS wall FROM announced WHERE NOT {{ among('slot', cuts) }}) y
    {% endif %}
    {% if lost or any('lossy_events') %}
    LEFT JOIN (
        SELECT DISTINCT client, epoch FROM {{ ref('logged_sessions') }}
        WHERE NOT gap AND wall > {{ grace }} + (SELECT max(wall) FROM losses)) p
        ON p.client = s.client AND p.epoch = s.previous_epoch
    {% endif %}
    WHERE s.gap AND s.seen)
SELECT n.client, n.station, n.place, n.wall,
    if(u.ended_at < {{ discards_from }}, NULL, coalesce(c.count, 0) + u.count) AS discarded,
    CASE
        WHEN n.has_expired OR (n.inherits_expiry AND NOT n.is_new) THEN 'its custody had ended'
        WHEN n.is_new THEN 'it is new'
        {% if has_loss %}WHEN n.may_follow_loss THEN 'a station was lost'{% endif %}
        {% if any('lossy_events') %}WHEN n.may_follow_loss AND n.follows_announcement THEN 'a station was lost'{% endif %}
    END AS reason, n.follows_announcement
FROM notices n
LEFT JOIN {{ ref('absences') }} a ON a.notice = n.session
LEFT JOIN {{ ref('carried_discards') }} c ON c.host = a.host AND c.began = a.began
LEFT JOIN (
    SELECT host, began, min(ended_at) AS ended_at, sum(count) AS count
    FROM (
        SELECT host, began, ended_at, 0 AS count FROM {{ ref('absences') }}
        UNION ALL
        SELECT host, began, NULL, message_count FROM {{ ref('discards') }} WHERE is_new)
    GROUP BY host, began) u ON u.host = a.host AND u.began = a.began

-- check discontinuity if any('gap_notices')
-- says host {host} was notified of a gap in session {place} at station {station}: {reason}; {effect}
-- Finds, as information, the notice of a gap that has a valid reason. After the loss of a station, the messages that
-- the notice skips may have been delivered there.
-- Example: bob stays away until station 1 expires him. When he returns, he is notified that messages were discarded.
SELECT 'info' AS severity, *, greatest(discarded, 1) AS count,
    concat(coalesce(CAST(discarded AS STRING), 'an unknown number of'), if(discarded = 1, ' message', ' messages'),
        if(reason = 'a station was lost', ' without a logged delivery', ' discarded')) AS effect
FROM {{ ref('gap_notices') }} WHERE reason IS NOT NULL

-- check gap_unexplained if any('gap_notices')
-- says host {host} was notified of a gap in session {place} at station {station}, and its custody had not ended
-- Finds the notice of a gap that no expiry, new incarnation or lost station explains. If any station was ever lost, or
-- is being removed as lost, it is undecided: the notices of a loss are held back until all stations of the group are
-- recent enough to give them, so they may come at any later time. The same holds after the end of a log, whose station
-- may have been declared lost.
-- A gap in a log may also hide an attempt of the host to attach, and the expiry that this station then decided. An
-- expiry in a gap may take effect only when its station is back, and the restatement at that time does not show it.
--
-- A notice whose acknowledgement was carried is left out. An earlier night has judged it, by evidence that may be gone.
-- Example: bob moves from station 1 to station 2, which notifies him of a gap although he never expired.
SELECT n.client, n.station, n.place, n.wall,
    CASE
        WHEN {{ 'true' if lost else 'n.follows_announcement' }}
            {% for slot in gaps_of_day %} OR n.wall > {{ reach.get(slot, 0) }}{% endfor %} THEN 'undecided'
        {% for r in repairs if r.station not in gaps_of_day %}
        WHEN n.wall <= {{ r.wall + margin }} THEN 'undecided'
        {% endfor %}
        WHEN a.has_unlogged_attempts THEN {{ severity_of('n.wall', *gap_ends) }}
        ELSE 'violation'
    END AS severity
FROM {{ ref('gap_notices') }} n
JOIN (
    SELECT client, count(DISTINCT epoch) <= max(epoch) - min(epoch) AS has_unlogged_attempts
    FROM {{ ref('logged_sessions') }} GROUP BY client) a ON a.client = n.client
ANTI JOIN (SELECT client, epoch FROM {{ ref('ack_events') }} JOIN {{ ref('clients') }} USING (host, incarnation)
    WHERE seg = 0) k ON k.client = n.client AND k.epoch = n.place AND n.wall < {{ settled_until }}
WHERE n.reason IS NULL AND n.wall < {{ margin_start }}
