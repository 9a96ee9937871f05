-- Sessions, how far each was acknowledged, and what its base covers. A client is one incarnation of a host.

-- table acks
-- One row for each position (`cursor`) that a client has acknowledged in a session, with the earliest event that shows
-- it. The HELLO that begins a session acknowledges the position that it reports for the previous session (`is_hello`).
-- If the stretch of an `ack` event ends at that position, `stretch_start` is its `low`.
SELECT client, epoch, cursor, station, wall, seg, off, is_hello, stretch_start
FROM (
    SELECT *, row_number() OVER (PARTITION BY client, epoch, cursor ORDER BY wall, is_hello, seg > 0, station, seg, off)
            AS turn,
        min(if({{ is_compared() }}, cursor - span, NULL)) OVER (PARTITION BY client, epoch, cursor) AS stretch_start
    FROM (
        SELECT host, incarnation, epoch, cursor, station, wall, seg, off, false AS is_hello, span
        FROM {{ ref('ack_events') }}
        UNION ALL
        SELECT host, incarnation, previous_epoch, cursor, station, wall, seg, off, true, 0
        FROM {{ ref('session_events') }} WHERE previous_epoch <> 0)
    JOIN {{ ref('clients') }} USING (host, incarnation))
WHERE turn = 1

-- table logged_sessions
-- One row for each session, identified by client, epoch and station. `session` packs the three into one integer that
-- sorts in that order.
--
-- `reported` is the highest position that the host has acknowledged. `given` is the highest that it is known to have
-- received, which is higher if one of its sends says so. A session is `seen` if an acknowledgement or a send refers to
-- it. Otherwise its WELCOME never reached the host, and its base proves nothing. `last_wall` is the time of its start
-- or of its last `ack` event.
--
-- A session `follows_settled` if an earlier night has checked all that precedes it, so that its predecessor need not be
-- in the logs. That holds for a carried session without a predecessor, and for the earlier ones that are read again.
WITH progress AS (
    SELECT client, epoch, max(acked) AS acked, max(taken) AS taken, max(wall) AS wall
    FROM (
        SELECT client, epoch, cursor AS acked, CAST(NULL AS BIGINT) AS taken, if(is_hello, NULL, wall) AS wall
        FROM {{ ref('acks') }}
        UNION ALL
        SELECT client, {{ epoch_of('place') }}, NULL, {{ position_of('place') }}, NULL
        FROM {{ ref('entries') }} WHERE is_sent)
    GROUP BY client, epoch)
SELECT (s.client * {{ EPOCH_LIMIT }} + s.epoch) * {{ SLOT_LIMIT }} + s.station AS session,
    s.client, s.host, s.epoch, s.station, s.opening, s.previous_epoch, s.cursor, s.gap <> 0 AS gap, s.base, s.spool,
    s.wall, s.seg, s.off, s.follows_settled,
    greatest(s.opening, p.acked) AS reported, greatest(s.opening, p.acked, p.taken) AS given,
    p.epoch IS NOT NULL AS seen, greatest(s.wall, p.wall) AS last_wall
FROM (
    SELECT *, row_number() OVER (PARTITION BY client, epoch, station ORDER BY wall, previous_epoch DESC, seg, off)
            AS turn,
        epoch <= max(if(seg = 0 AND previous_epoch = 0, epoch, 0)) OVER (PARTITION BY client) AS follows_settled
    FROM {{ ref('session_events') }} JOIN {{ ref('clients') }} USING (host, incarnation)) s
LEFT JOIN progress p ON p.client = s.client AND p.epoch = s.epoch
WHERE s.turn = 1

-- table resumptions if any('resumed_events')
-- One row for each session that began with a resume token. The vector `acked` covers what the application had
-- acknowledged. The vector `given` is the host's own report of what it had received, and is null in logs of version
-- 0.2.0. `alone` means that the host's former station did not answer.
SELECT client, station, epoch, alone <> 0 AS alone, acked, given, wall
FROM (
    SELECT c.client, r.*, t.given,
        row_number() OVER (PARTITION BY c.client, r.epoch, r.station ORDER BY r.wall, r.seg, r.off, t.seg, t.off)
            AS turn
    FROM {{ ref('resumed_events') }} r
    JOIN {{ ref('clients') }} c ON c.host = r.host AND c.incarnation = r.incarnation
    LEFT JOIN {{ ref('token_events') }} t ON t.host = r.host AND t.incarnation = r.incarnation AND t.epoch = r.epoch
        AND t.station = r.station)
WHERE turn = 1

-- query unlogged_tokens if any('resumptions', 'given IS NULL')
-- One row in all, with the number of the day's sessions that began with a resume token whose report was not logged.
-- Clients that are checked by their journals do not count.
SELECT count(*) AS count
FROM {{ ref('resumptions') }} {% if any('journals') %}ANTI JOIN {{ ref('journals') }} USING (client){% endif %}
WHERE given IS NULL AND wall >= {{ since }}

-- table token_bases if any('resumptions')
-- One row for each session that began with a resume token and each origin (`slot`). The base of such a session covers
-- what the application has `received`, whether or not it has `acked` it. An agent that restarts goes back to its last
-- acknowledgement, so a later base can be lower. `kept` is the part of the base that no later base goes back on.
-- The base of the next device counts too, unless the old one has acknowledged something since.
--
-- A session `skips` messages if it has the notice of a gap and its base is not the token's. The notice of a lost
-- station may skip nothing. A session `continues` another one unless it is the device's first.
WITH resumed AS (
    SELECT s.*, r.acked AS token_acked, r.given AS token_given,
        s.gap AND (r.given IS NULL OR {{ each(item('s.base', '#') ~ ' <> ' ~ item('r.given', '#'), ' OR ') }}) AS skips
    FROM {{ ref('logged_sessions') }} s JOIN {{ ref('resumptions') }} r USING (client, epoch, station)),
tokens AS (
    SELECT s.session, s.client, s.epoch, s.station, s.previous_epoch, s.seen, s.reported, s.skips, s.wall, k.slot,
        s.previous_epoch <> 0 OR (s.follows_settled AND s.opening <> {{ JOINED_AT }}) AS continues,
        {{ item('s.base', 'k.slot') }} AS base, {{ item('s.token_acked', 'k.slot') }} AS acked,
        {{ item('if(s.skips, s.token_acked, s.base)', 'k.slot') }} AS received,
        {{ item('coalesce(s.token_given, s.base)', 'k.slot') }} AS given
    FROM resumed s CROSS JOIN {{ all_slots('k') }})
SELECT t.*, greatest(least(acked, received), least(received, min(if(seen, t.base, NULL)) OVER later
{% if any('incarnations', 'turn > 1') %}
    , if(max(reported) OVER later > 0 OR n.base IS NULL, NULL,
        greatest(max(acked) OVER later, {{ item('n.base', 'slot') }})))) AS kept
FROM tokens t
LEFT JOIN (
    SELECT i.client AS former, s.base FROM {{ ref('incarnations') }} i
    JOIN {{ ref('incarnations') }} j ON j.host = i.host AND j.turn = i.turn + 1
    JOIN {{ ref('logged_sessions') }} s ON s.session = j.first_session) n ON n.former = t.client
{% else %}
    )) AS kept
FROM tokens t
{% endif %}
WINDOW later AS (PARTITION BY client, slot ORDER BY session DESC ROWS UNBOUNDED PRECEDING)

-- table token_progress if any('token_bases')
-- One row for each session that a later session continued with a resume token. `acked` and `given` are the positions up
-- to which it was acknowledged and received according to that token, and `left_at` is when the later session began.
-- What the later base covers beyond the host's own report was skipped, so it does not count as delivered. What the
-- host reports as acknowledged counts even if that base is lower, so that its second delivery is a duplicate.
WITH probes AS (
    SELECT p.session, p.client, t.session AS successor, t.wall, p.station, t.slot, v.is_ack,
        least(t.given, greatest(t.acked, CASE WHEN NOT v.is_ack THEN t.received WHEN t.seen THEN t.kept END)) AS had
    FROM {{ ref('token_bases') }} t
    JOIN {{ ref('logged_sessions') }} p ON p.client = t.client AND p.epoch = t.previous_epoch
    CROSS JOIN (VALUES (true), (false)) AS v (is_ack))
SELECT session, max(if(is_ack, covered, NULL)) AS acked, max(covered) AS given, max(wall) AS left_at
FROM (
    SELECT b.session, b.is_ack, b.wall, least(b.position - 1, coalesce(x.highest, 0)) AS covered
    FROM {{ first_beyond('probes', 'session, successor, wall, station, is_ack', any('carried_pending')) }} b
    LEFT JOIN {{ ref('order_ends') }} x ON x.station = b.station)
GROUP BY session

-- view sessions
-- One row for each session, with its progress according to both its acknowledgements and any later resume token.
-- `reported` is the position that the host acknowledged explicitly, `acked` adds what the token confirms, and `given`
-- adds what the host received without acknowledging it. `left_at` is the time at which a session with a token continued
-- this one, or 0.
SELECT s.session, s.client, s.host, s.epoch, s.station, s.opening, s.previous_epoch, s.cursor, s.gap, s.base, s.spool,
    s.wall, s.seg, s.off,
    s.seen, s.reported,
{% if any('token_progress') %}
    greatest(s.reported, t.acked) AS acked, greatest(s.given, t.given) AS given, coalesce(t.left_at, 0) AS left_at
FROM {{ ref('logged_sessions') }} s LEFT JOIN {{ ref('token_progress') }} t ON t.session = s.session
{% else %}
    s.reported AS acked, s.given, 0 AS left_at
FROM {{ ref('logged_sessions') }} s
{% endif %}

-- view bases
-- One row for each session and origin (`slot`). `base` is the last entry of that origin that the session treats as
-- already delivered. `final_base` is the part of it that no later session delivers again after the agent has restarted.
SELECT s.session, s.client, s.epoch, s.previous_epoch, s.station, s.seen, s.gap, s.wall, k.slot,
    {{ item('s.base', 'k.slot') }} AS base,
{% if any('token_bases') %}
    coalesce(t.kept, {{ item('s.base', 'k.slot') }}) AS final_base
FROM {{ ref('logged_sessions') }} s CROSS JOIN {{ all_slots('k') }}
LEFT JOIN {{ ref('token_bases') }} t ON t.session = s.session AND t.slot = k.slot AND NOT t.skips
{% else %}
    {{ item('s.base', 'k.slot') }} AS final_base
FROM {{ ref('logged_sessions') }} s CROSS JOIN {{ all_slots('k') }}
{% endif %}

-- table spools if any('session_events', 'size(spool) > 0')
-- One row for each entry in a session's spool, which the session replays at a position below 0. `message` is null if no
-- log has the entry, or if it is settled and not in this client's backlog.
SELECT s.session, s.client, s.epoch, s.pair_index - shiftright(size(s.spool), 1) AS position,
    {{ id('s.pair_slot', 's.pair_value') }} AS id, x.message, x.scope, x.kind, x.addressee, x.hlc, x.sent_at,
    coalesce(x.repeats_settled, false) AS repeats_settled
FROM {{ pairs(ref('logged_sessions'), 'spool') }} s
{% if any('carried_pending') %}
LEFT JOIN {{ ref('backlog') }} b ON b.client = s.client AND b.id = {{ id('s.pair_slot', 's.pair_value') }}
{% endif %}
LEFT JOIN {{ ref('known_entries') }} x ON x.id = {{ id('s.pair_slot', 's.pair_value') }}
    {% if any('carried_pending') %}AND (NOT x.is_backlog OR b.id IS NOT NULL){% endif %}

-- view members
-- One row for each `member` event, with its client. `what` says whether the host was enrolled, has expired or has left.
SELECT client, host, incarnation, station, what, base, wall
FROM {{ ref('member_events') }} JOIN {{ ref('clients') }} USING (host, incarnation)

-- view handoffs
-- One row for each `handoff` event: station `successor` asked `station` for the client's position, in order to begin
-- session `epoch`.
SELECT client, station, epoch, slot AS successor, wall
FROM {{ ref('handoff_events') }} JOIN {{ ref('clients') }} USING (host, incarnation)
