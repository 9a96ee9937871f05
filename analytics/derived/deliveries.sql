-- The deliveries that the stations' logs imply (docs/reference/delivery-log.md, "Deriving deliveries").
--
-- A session's range of positions is joined with the entries of its audiences only. The cost is therefore that of the
-- deliveries, not that of hosts times messages.

-- table ranges
-- A session delivered the entries of an audience at positions `low` to `high` that its base does not cover.
WITH probes AS (SELECT session, client, station, slot, base AS had FROM {{ ref('bases') }}),
reach AS (
    SELECT s.*, greatest(f.position, 1) AS low
    FROM {{ ref('sessions') }} s
    JOIN {{ first_beyond('probes', 'session', any('carried_owed')) }} f ON f.session = s.session
    WHERE f.position IS NOT NULL),
audiences AS (
    SELECT session, {{ TO_ALL }} AS scope, 0 AS target, 0 AS low, {{ NEVER }} AS high FROM {{ ref('logged_sessions') }}
    UNION ALL
    SELECT session, {{ TO_HOST }}, host, 0, {{ NEVER }} FROM {{ ref('logged_sessions') }}
    {% if any('spans') %}
    UNION ALL
    SELECT session, {{ TO_SENDER }}, client, 0, {{ NEVER }}
    FROM {{ ref('logged_sessions') }} SEMI JOIN {{ ref('changes') }} USING (client)
    UNION ALL
    SELECT session, {{ TO_TOPIC }}, topic, low + 1, required FROM {{ ref('spans') }} WHERE depth = 0
    {% endif %})
SELECT *
FROM (
    SELECT r.session, r.client, r.epoch, r.station, r.base, r.acked, r.reported, r.left_at, g.lowest, g.highest, g.bits,
        a.scope, a.target, greatest(r.low, a.low) AS low, least(r.given, a.high) AS high
    FROM reach r
    JOIN {{ ref('stride_grids') }} g ON g.client = r.client AND g.epoch = r.epoch
    JOIN audiences a ON a.session = r.session)
WHERE low <= high

-- table range_grids
-- The buckets of each audience at a station. They are as wide as its ranges are long, so their number does not depend
-- on the traffic of other audiences.
SELECT r.station, r.scope, r.target, x.lowest, x.highest,
    {{ bits_for('sum(greatest(least(r.high, x.highest) - greatest(r.low, x.lowest), 0))', '(2 * count(*))') }} AS bits
FROM {{ ref('ranges') }} r JOIN {{ ref('order_extents') }} x ON x.station = r.station
GROUP BY r.station, r.scope, r.target, x.lowest, x.highest

-- table range_cells
SELECT r.*, explode(sequence({{ cell('r.low', 'g') }}, {{ cell('r.high', 'g') }})) AS cell
FROM {{ ref('ranges') }} r
JOIN {{ ref('range_grids') }} g ON g.station = r.station AND g.scope = r.scope AND g.target = r.target

-- view in_ranges
-- A duplicate has no audience, except that a refusal always reaches the sender. A message that lies in the ranges of a
-- member and of its wildcard counts once, for the wildcard.
WITH offered AS (
    SELECT station, position, id, slot, n, message, kind, scope, target, hlc, sent_at, is_resent
    FROM {{ ref('placements') }} WHERE NOT repeats_settled
    {% if any('repeats') %}
    UNION ALL
    SELECT r.station, r.position, x.id, x.slot, x.n, x.message, x.kind, x.scope, x.target, x.hlc, x.sent_at, x.is_resent
    FROM {{ ref('repeats') }} r JOIN {{ ref('entries') }} x ON x.id = r.id
    {% endif %}),
located AS (
    SELECT x.*, {{ cell('x.position', 'g') }} AS cell
    FROM {{ with_via('offered', 'target', any('wildcards')) }} x
    JOIN {{ ref('range_grids') }} g ON g.station = x.station AND g.scope = x.scope AND g.target = x.via),
matched AS (
    SELECT r.*, x.position, x.id, x.slot, x.n, x.message, x.kind, x.hlc, x.sent_at, x.is_resent
    FROM located x
    JOIN {{ ref('range_cells') }} r ON r.station = x.station AND r.scope = x.scope AND r.target = x.via
        AND r.cell = x.cell
    {% if any('carried_owed') %}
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
-- The entries that a session skipped because its base covers another entry with the same number.
SELECT DISTINCT d.session, d.id
FROM {{ ref('in_ranges') }} d
JOIN {{ ref('known_entries') }} x ON x.id = d.id
JOIN {{ ref('known_entries') }} a ON a.client = x.client AND a.number = x.number AND a.is_resent AND a.is_within_cut
WHERE d.is_resent AND d.kind <> {{ Kind.REFUSED }} AND a.n <= {{ item('d.base', 'a.slot') }}

-- view spooled
-- `spools` without the entries that may have been dropped because their SUB ended during the session.
SELECT p.*
FROM {{ ref('spools') }} p
{% if any('ends') %}
ANTI JOIN {{ ref('ends') }} x ON x.client = p.client AND x.epoch = p.epoch AND x.cursor > {{ BEFORE }}
    AND p.position > x.cursor
    AND (x.topic = p.addressee OR (p.scope = {{ TO_TOPIC }} AND x.topic = {{ wildcard_of('p.addressee') }}))
    AND (p.scope = {{ TO_TOPIC }} OR p.kind = {{ Kind.SUB }})
{% endif %}
WHERE NOT p.repeats_settled

-- table claims
-- What the stations claim to have delivered: the only table with a row per delivery. `id` is the entry, and `message`
-- is null if no log has it. A claim that is not `acked` is known from a send. One that is not `reported` is known from
-- a later token, and the application may still hold it. `wall` is the time of the first acknowledgement that covers it,
-- or 0, and `next_sent` the number of the client's next message.
WITH claimed AS (
    SELECT d.client, d.epoch, d.station, d.position, d.id, d.message, d.hlc, d.sent_at, d.acked, d.reported, d.left_at,
        d.lowest, d.highest, d.bits
    FROM {{ ref('in_ranges') }} d
    {% if any('covered_by_alias') %}ANTI JOIN {{ ref('covered_by_alias') }} a ON a.session = d.session
    AND a.id = d.id{% endif %}
    {% if any('ends') %}
    ANTI JOIN {{ ref('ends') }} x ON x.client = d.client AND x.change = d.message
        AND (d.epoch > x.epoch OR (d.epoch = x.epoch AND d.position > x.cursor))
    {% endif %}
    {% if any('spools') %}
    UNION ALL
    SELECT s.client, s.epoch, s.station, p.position, p.id, p.message, p.hlc, p.sent_at, s.acked, s.reported, s.left_at,
        g.lowest, g.highest, g.bits
    FROM {{ ref('spooled') }} p JOIN {{ ref('sessions') }} s ON s.session = p.session
    JOIN {{ ref('stride_grids') }} g ON g.client = s.client AND g.epoch = s.epoch
    WHERE p.position <= s.given
    {% endif %})
SELECT c.client, c.epoch, c.station, c.position, {{ place('c.epoch', 'c.position') }} AS place, c.id, c.message, c.hlc,
    c.sent_at,
    c.position <= c.acked AS acked, c.position <= c.reported AS reported,
    coalesce(t.ack_wall, if(c.position <= c.acked, c.left_at, 0)) AS wall, t.next_sent
FROM claimed c JOIN {{ ref('strides') }} t ON {{ in_stride('c', 't') }}

-- view deliveries
-- The evidence for exactly-once delivery. A host with a journal is judged by it, and by the stations' claims only where
-- the journal cannot have the message. Station 0 stands for the journal.
SELECT client, epoch, station, position, place, id, message, acked, wall
FROM {{ ref('claims') }}
{% if any('journals') %}
ANTI JOIN {{ ref('journals') }} USING (client)
UNION ALL
SELECT client, epoch, station, position, place, id, message, acked, wall FROM {{ ref('journal_claims') }}
WHERE is_before_journal OR is_in_hole OR is_withheld
UNION ALL
SELECT client, epoch, 0, cursor, place, id, message, true, wall FROM {{ ref('journal_rows') }}
{% endif %}

-- view receipts
-- The evidence for order: a host's journal if it has one, else the stations' claims. `turn` orders equal places.
{% if any('journals') %}
WITH journaled AS (
    SELECT g.*, j.place, j.log, j.id, j.message, j.hlc, {{ position_of('j.place') }} AS position
    FROM {{ ref('journal_rows') }} j
    JOIN {{ ref('stride_grids') }} g ON g.client = j.client AND g.epoch = {{ epoch_of('j.place') }}
    WHERE j.message IS NOT NULL)
{% endif %}
SELECT client, place, 0 AS turn, id, message, hlc, next_sent FROM {{ ref('claims') }}
{% if any('journals') %}ANTI JOIN {{ ref('journals') }} USING (client){% endif %}
WHERE message IS NOT NULL
{% if any('journals') %}
UNION ALL
SELECT j.client, j.place, j.log, j.id, j.message, j.hlc, t.next_sent
FROM journaled j JOIN {{ ref('strides') }} t ON {{ in_stride('j', 't') }}
{% endif %}
