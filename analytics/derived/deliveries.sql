-- The deliveries that the stations' logs imply (docs/internals/delivery-log.md, "Deriving deliveries").
--
-- A station does not log each delivery. It logs the `position` that it gives to each log entry, and how far each
-- session has come. A session is one connection (`epoch`) of a `client`, which is one incarnation of a host. Its `base`
-- has, for each origin (`slot`), the number `n` of the last entry that the client had before the session began.
--
-- An audience (`scope`, `target`) is whom an entry is for: everyone, one host, a topic's subscribers, or its sender.
-- A session's range of positions is joined with the entries of its audiences only. The cost is therefore that of the
-- deliveries, not that of hosts times messages.

-- table ranges
-- One row for each session and each audience that it belongs to; for a topic, one for each subscription that the
-- session had. The session delivered that audience's entries at the positions `low` to `high`, except those that its
-- base covers. `lowest`, `highest` and `bits` let `claims` find the acknowledgement of a delivery, as intervals.sql
-- explains.
WITH session_bases AS (SELECT session, client, station, slot, base AS had FROM {{ ref('bases') }}),
started AS (
    SELECT s.*, greatest(f.position, 1) AS low
    FROM {{ ref('sessions') }} s
    JOIN {{ first_beyond('session_bases', 'session', any('carried_pending')) }} f ON f.session = s.session
    WHERE f.position IS NOT NULL),
audiences AS (
    SELECT session, {{ TO_ALL }} AS scope, 0 AS target, 0 AS low, {{ NEVER }} AS high FROM {{ ref('logged_sessions') }}
    UNION ALL
    SELECT session, {{ TO_HOST }}, host, 0, {{ NEVER }} FROM {{ ref('logged_sessions') }}
    {% if any('subscription_ranges') %}
    UNION ALL
    SELECT session, {{ TO_SENDER }}, client, 0, {{ NEVER }}
    FROM {{ ref('logged_sessions') }} SEMI JOIN {{ ref('changes') }} USING (client)
    UNION ALL
    SELECT session, {{ TO_TOPIC }}, topic, low + 1, required FROM {{ ref('subscription_ranges') }} WHERE depth = 0
    {% endif %})
SELECT *
FROM (
    SELECT r.session, r.client, r.epoch, r.station, r.base, r.acked, r.reported, r.left_at, g.lowest, g.highest, g.bits,
        a.scope, a.target, greatest(r.low, a.low) AS low, least(r.given, a.high) AS high
    FROM started r
    JOIN {{ ref('interval_grids') }} g ON g.client = r.client AND g.epoch = r.epoch
    JOIN audiences a ON a.session = r.session)
WHERE low <= high

-- table range_grids
-- One row for each station and audience that has a range. It divides the station's positions, `lowest` to `highest`,
-- into buckets of 2^`bits` positions, so that entries and ranges can be joined on equal bucket numbers. The width
-- follows the mean length of the audience's ranges, so a range covers a few buckets whatever the other traffic is.
SELECT r.station, r.scope, r.target, x.lowest, x.highest,
    {{ bits_for('sum(greatest(least(r.high, x.highest) - greatest(r.low, x.lowest), 0))', '(2 * count(*))') }} AS bits
FROM {{ ref('ranges') }} r JOIN {{ ref('order_extents') }} x ON x.station = r.station
GROUP BY r.station, r.scope, r.target, x.lowest, x.highest

-- table range_cells
-- One row for each row of `ranges` and each bucket of `range_grids` that it overlaps. `cell` is the bucket's number.
SELECT r.*, explode(sequence({{ cell('r.low', 'g') }}, {{ cell('r.high', 'g') }})) AS cell
FROM {{ ref('ranges') }} r
JOIN {{ ref('range_grids') }} g ON g.station = r.station AND g.scope = r.scope AND g.target = r.target

-- view in_ranges
-- One row for each session and each position in its ranges that holds an entry which is for that session and new to it.
-- This includes the backlog, which is the entries that an earlier night has carried for the client. An entry that the
-- station suppressed as a duplicate is left out, except that a refusal always reaches the sender. A message that
-- matches both a subscription to its topic and one to that topic's wildcard has one row, from the wildcard's range.
WITH positioned AS (
    SELECT station, position, id, slot, n, message, kind, scope, target, hlc, sent_at, is_resent
    FROM {{ ref('placements') }} WHERE NOT repeats_settled
    {% if any('repeats') %}
    UNION ALL
    SELECT r.station, r.position, x.id, x.slot, x.n, x.message, x.kind, x.scope, x.target, x.hlc, x.sent_at, x.is_resent
    FROM {{ ref('repeats') }} r JOIN {{ ref('entries') }} x ON x.id = r.id
    {% endif %}),
bucketed AS (
    SELECT x.*, {{ cell('x.position', 'g') }} AS cell
    FROM {{ with_via('positioned', 'target', any('wildcards')) }} x
    JOIN {{ ref('range_grids') }} g ON g.station = x.station AND g.scope = x.scope AND g.target = x.via),
matched AS (
    SELECT r.*, x.position, x.id, x.slot, x.n, x.message, x.kind, x.hlc, x.sent_at, x.is_resent
    FROM bucketed x
    JOIN {{ ref('range_cells') }} r ON r.station = x.station AND r.scope = x.scope AND r.target = x.via
        AND r.cell = x.cell
    {% if any('carried_pending') %}
    UNION ALL
    SELECT r.*, 0, {{ pick('x.position', 'r.station') }}, x.id, x.slot, x.n, x.message, x.kind, x.hlc, x.sent_at,
        x.is_resent
    FROM {{ with_via(ref('backlog'), 'target', any('wildcards')) }} x
    JOIN {{ ref('ranges') }} r ON r.client = x.client AND r.scope = x.scope AND r.target = x.via
    {% endif %})
SELECT m.session, m.client, m.epoch, m.station, m.base, m.acked, m.reported, m.left_at, m.lowest, m.highest, m.bits,
    m.position, m.id, m.message, m.kind, m.hlc, m.sent_at, m.is_resent
FROM matched m
{% if any('wildcards') %}
ANTI JOIN (SELECT DISTINCT session, target, low, high
    FROM {{ ref('ranges') }} SEMI JOIN {{ ref('wildcards') }} ON topic = target) w
    ON w.session = m.session AND w.target = {{ wildcard_of('m.target') }} AND m.position BETWEEN w.low AND w.high
{% endif %}
{% if any('duplicate_events') %}
ANTI JOIN {{ ref('suppressed') }} d ON d.station = m.station AND d.id = m.id AND m.kind <> {{ Kind.REFUSED }}
{% endif %}
WHERE m.position BETWEEN m.low AND m.high AND m.n > {{ item('m.base', 'm.slot') }}

-- table covered_by_alias if any('aliases')
-- One row for each session and each entry of a resent message that the session skipped. Such a message has several
-- entries, and the session's base covers another one of them, so the client already had the message.
SELECT DISTINCT d.session, d.id
FROM {{ ref('in_ranges') }} d
JOIN {{ ref('known_entries') }} x ON x.id = d.id
JOIN {{ ref('known_entries') }} a ON a.client = x.client AND a.number = x.number AND a.is_resent AND a.is_within_cut
WHERE d.is_resent AND d.kind <> {{ Kind.REFUSED }} AND a.n <= {{ item('d.base', 'a.slot') }}

-- view spooled
-- One row for each message in a session's spool, which is the list of earlier messages that the station replays at
-- negative positions when the session begins. If a subscription ended during the session, the station may have dropped
-- its SUB entry and its messages from the rest of the spool, so those are left out. So is a resent copy of a message
-- that an earlier night has settled.
SELECT p.*
FROM {{ ref('spools') }} p
{% if any('subscription_ends') %}
ANTI JOIN {{ ref('subscription_ends') }} x ON x.client = p.client AND x.epoch = p.epoch AND x.cursor > {{ BEFORE }}
    AND p.position > x.cursor
    AND (x.topic = p.addressee OR (p.scope = {{ TO_TOPIC }} AND x.topic = {{ wildcard_of('p.addressee') }}))
    AND (p.scope = {{ TO_TOPIC }} OR p.kind = {{ Kind.SUB }})
{% endif %}
WHERE NOT p.repeats_settled

-- table claims
-- One row for each delivery of an entry in a session, according to the stations' logs. It is the only stored table of
-- that size. `id` is the entry, and `message` is null if no log has it. `place` sorts a client's deliveries and sends.
-- `reported` is true if an acknowledgement covers the delivery. `acked` is also true if only a later session's resume
-- token does, which shows that the agent had it. Otherwise it is known only from a message that the client sent later.
-- `wall` is the time of the first acknowledgement that covers the delivery, or 0. `next_sent` is the number of the next
-- message that the client sent, or null. `stretch_end` is the `high` of the delivery's row in `stretches`, or null.
WITH claimed AS (
    SELECT d.client, d.epoch, d.station, d.position, d.id, d.message, d.hlc, d.sent_at, d.acked, d.reported, d.left_at,
        d.lowest, d.highest, d.bits
    FROM {{ ref('in_ranges') }} d
    {% if any('covered_by_alias') %}ANTI JOIN {{ ref('covered_by_alias') }} a ON a.session = d.session
    AND a.id = d.id{% endif %}
    {% if any('subscription_ends') %}
    -- A station drops a SUB that it has ended, but not its refusal. After a mere contest, the host gets one of the two.
    ANTI JOIN {{ ref('subscription_ends') }} x ON x.client = d.client AND x.change = d.message AND d.kind = {{ Kind.SUB }}
        AND {{ place('d.epoch', 'd.position') }}
            > if(x.epoch = 0, {{ place('x.final_epoch', 'x.final_cursor') }}, {{ place('x.epoch', 'x.cursor') }})
    {% endif %}
    {% if any('spools') %}
    UNION ALL
    SELECT s.client, s.epoch, s.station, p.position, p.id, p.message, p.hlc, p.sent_at, s.acked, s.reported, s.left_at,
        g.lowest, g.highest, g.bits
    FROM {{ ref('spooled') }} p JOIN {{ ref('sessions') }} s ON s.session = p.session
    JOIN {{ ref('interval_grids') }} g ON g.client = s.client AND g.epoch = s.epoch
    WHERE p.position <= s.given
    {% endif %})
SELECT c.client, c.epoch, c.station, c.position, {{ place('c.epoch', 'c.position') }} AS place, c.id, c.message, c.hlc,
    c.sent_at,
    c.position <= c.acked AS acked, c.position <= c.reported AS reported,
    coalesce(t.ack_wall, if(c.position <= c.acked, c.left_at, 0)) AS wall, t.next_sent,
    if(c.position > t.stretch_start, t.stretch_end, NULL) AS stretch_end
FROM claimed c JOIN {{ ref('intervals') }} t ON {{ in_interval('c', 't') }}
-- Every interval meets this condition, which only guides DuckDB's planner. The planner assumes that a filter keeps a
-- fifth of the rows. With a filter on the deliveries alone, it takes them for the smaller side and builds its hash
-- table from them, which spills to disk on a night with many hosts.
WHERE t.low < t.high

-- view deliveries
-- One row for each delivery, from the best evidence, for the checks of exactly-once delivery. That is the host's own
-- journal if it has one, and such rows have station 0. The rows of `claims` are used for all other hosts, and for the
-- messages that a journal cannot contain.
SELECT client, epoch, station, position, place, id, message, acked, wall
FROM {{ ref('claims') }}
{% if any('journals') %}
ANTI JOIN {{ ref('journals') }} USING (client)
UNION ALL
SELECT client, epoch, station, position, place, id, message, acked, wall FROM {{ ref('journal_claims') }}
WHERE is_before_journal OR is_in_hole OR is_withheld
UNION ALL
SELECT client, epoch, 0, cursor, place, id, message, acked, wall FROM {{ ref('journal_rows') }}
{% endif %}

-- view ordered_deliveries
-- One row for each delivery of a logged message, for the checks of order. The rows come from the host's own journal if
-- it has one, and otherwise from `claims`. A client received them in the order of `place`, and then of `turn`.
{% if any('journals') %}
WITH journaled AS (
    SELECT g.*, j.place, j.log, j.id, j.message, j.hlc, {{ position_of('j.place') }} AS position
    FROM {{ ref('journal_rows') }} j
    JOIN {{ ref('interval_grids') }} g ON g.client = j.client AND g.epoch = {{ epoch_of('j.place') }}
    WHERE j.message IS NOT NULL)
{% endif %}
SELECT client, place, 0 AS turn, id, message, hlc, next_sent FROM {{ ref('claims') }}
{% if any('journals') %}ANTI JOIN {{ ref('journals') }} USING (client){% endif %}
WHERE message IS NOT NULL
{% if any('journals') %}
UNION ALL
SELECT j.client, j.place, j.log, j.id, j.message, j.hlc, t.next_sent
FROM journaled j JOIN {{ ref('intervals') }} t ON {{ in_interval('j', 't') }}
{% endif %}
