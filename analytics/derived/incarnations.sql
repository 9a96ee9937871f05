-- The messages that each incarnation of a host must receive.
--
-- A host's first incarnation must receive what its enrolment's base does not cover. A later one continues where its
-- predecessor stood or, if it was notified of a gap, starts at the base of its own first session. Incarnations that
-- continue each other form a line.

-- view joins
-- One row for each client that has an unsettled BIND or JOIN entry. A BIND entry marks a host's first incarnation. A
-- JOIN entry marks an incarnation that takes over the host's name, and `join_rank` is its rank among those, or 0
-- without one. After a failover, the first incarnation may have a JOIN entry too.
SELECT client, bool_or(kind = {{ Kind.BIND }}) AS is_bound, max(if(kind = {{ Kind.JOIN }}, id, NULL)) AS join_id,
    coalesce(max(if(kind = {{ Kind.JOIN }}, number, NULL)), 0) AS join_rank
FROM {{ ref('entries') }}
WHERE kind IN ({{ Kind.BIND }}, {{ Kind.JOIN }}) AND client IS NOT NULL
GROUP BY client

-- table incarnations
-- One row for each client that has had a session. A host that never had one is represented by incarnation 0. `turn`
-- numbers a host's incarnations from 1, oldest first, and `turns` counts them. `line` is the turn of the incarnation
-- that began this one's line: the host's first, or the latest that began with the notice of a gap.
--
-- JOIN entries give the order, but such an entry may be settled, abandoned or not ordered yet. An incarnation without
-- one follows those that began before it, by the stations' clocks. A session that the host never saw is no good
-- evidence of that, because a station that was cut off can answer a HELLO much later.
WITH session_spans AS (
    SELECT client, min(session) AS first_session, min_by(gap, session) AS first_gap,
        coalesce(min_by(wall, if(seen, session, NULL)), min_by(wall, session)) AS first_wall,
        max_by(wall, session) AS last_wall
    FROM {{ ref('logged_sessions') }} GROUP BY client),
known AS (
    SELECT c.client, c.host, s.first_session, coalesce(s.first_wall, 0) AS first_wall, s.first_gap,
        coalesce(s.last_wall, 0) AS last_wall, j.join_id, coalesce(j.join_rank, 0) AS join_rank,
        coalesce(j.is_bound, false) AS is_bound, c.incarnation = 0 AS is_placeholder
    FROM {{ ref('clients') }} c LEFT JOIN session_spans s ON s.client = c.client
    LEFT JOIN {{ ref('joins') }} j ON j.client = c.client
    WHERE c.incarnation = 0 OR s.client IS NOT NULL),
placed AS (
    SELECT *, max(join_rank) OVER (PARTITION BY host ORDER BY first_wall) AS rank_so_far,
        count(*) OVER (PARTITION BY host) AS known_count
    FROM known),
ranked AS (
    SELECT *, count(*) OVER (PARTITION BY host) AS turns,
        row_number() OVER (PARTITION BY host ORDER BY
            CASE WHEN join_rank <> 0 THEN join_rank WHEN is_bound THEN -1 ELSE rank_so_far END,
            join_rank = 0, first_wall, client) AS turn
    FROM placed
    WHERE NOT is_placeholder OR known_count = 1)
SELECT *, max(if(turn = 1 OR first_gap, turn, NULL)) OVER (PARTITION BY host ORDER BY turn) AS line
FROM ranked

-- table client_starts
-- One row for each client whose starting point is known, from the host's enrolment or from the base of the first
-- session of its line. The client need not receive the entries of origin # up to start#. It `is_active` unless it has
-- left, has expired without returning, or was replaced. It `has_rejoined` if it has a JOIN entry and is not known to be
-- the host's first incarnation.
--
-- If bob's first phone gets its BIND but never a session, his expiry names that phone. His messages wait for
-- incarnation 0, so that incarnation ends with any expiry of its host.
WITH enrolments AS (
    SELECT host, bool_or(what = {{ ENROLLED }}) AS is_enrolled, bool_or(what = {{ LEFT }}) AS has_left,
        max(if(what <> {{ ENROLLED }} AND incarnation = 0, wall, NULL)) AS ended_unbound,
        max(if(what <> {{ ENROLLED }}, wall, NULL)) AS ended_any,
        {{ each('max(if(what = ' ~ ENROLLED ~ ', ' ~ item('base', '#') ~ ', NULL)) AS start#') }}
    FROM {{ ref('member_events') }} GROUP BY host),
expiries AS (SELECT client, max(wall) AS ended FROM {{ ref('members') }} WHERE what <> {{ ENROLLED }} GROUP BY client),
joined AS (
    SELECT i.*, s.base, {{ each('m.start#') }}, coalesce(m.is_enrolled, false) AND i.line = 1 AS is_enrolled,
        coalesce(m.has_left, false) AS has_left,
        if(i.is_placeholder, m.ended_any, greatest(x.ended, if(i.turn = 1, m.ended_unbound, NULL))) AS ended,
        coalesce(m.is_enrolled AND i.turn = 1 AND s.opening <> {{ JOINED_AT }}, false) AS is_first
    FROM {{ ref('incarnations') }} i
    JOIN {{ ref('incarnations') }} head ON head.host = i.host AND head.turn = i.line
    LEFT JOIN {{ ref('logged_sessions') }} s ON s.session = head.first_session
    LEFT JOIN enrolments m ON m.host = i.host
    LEFT JOIN expiries x ON x.client = i.client)
SELECT client, host, turn, line, first_session, join_id, join_rank, is_enrolled, ended IS NOT NULL AS has_expired,
    join_rank <> 0 AND NOT is_first AS has_rejoined,
    NOT has_left AND turn = turns AND coalesce(ended < last_wall, true) AS is_active,
    {{ each('if(is_enrolled, start#, ' ~ item('base', '#') ~ ') AS start#') }}
FROM joined
WHERE is_enrolled OR base IS NOT NULL

-- view lineage
-- One row for each client and each `ancestor` whose deliveries count for it: the client itself, and the earlier
-- incarnations of its line.
SELECT l.client, a.client AS ancestor
FROM {{ ref('client_starts') }} l
JOIN {{ ref('client_starts') }} a ON a.host = l.host AND a.line = l.line AND a.turn <= l.turn

-- table sessions_with_unknown_past
-- One row for each session that continues a history whose end the logs may lack. Either the previous session is in no
-- log, or it was at another station (`former`) that has logged no handoff, or it belongs to an earlier incarnation.
-- `former` is null in the first and the last case.
--
-- A session `is_late` if it began within the margin before midnight. The clocks may disagree on that, so it is also
-- late if its base covers an entry from that time.
WITH departures AS (SELECT client, station, max(epoch) AS epoch FROM {{ ref('handoffs') }} GROUP BY client, station),
late_sessions
    AS (SELECT DISTINCT b.session
        FROM {{ ref('bases') }} b JOIN {{ ref('streams') }} t ON t.slot = b.slot WHERE b.base >= t.first_late)
SELECT s.session, s.client, p.station AS former, s.wall >= {{ margin_start }} OR z.session IS NOT NULL AS is_late
FROM {{ ref('logged_sessions') }} s
LEFT JOIN {{ ref('logged_sessions') }} p ON p.client = s.client AND p.epoch = s.previous_epoch
LEFT JOIN departures d ON d.client = p.client AND d.station = p.station
LEFT JOIN {{ ref('client_starts') }} l ON l.first_session = s.session
LEFT JOIN late_sessions z ON z.session = s.session
WHERE if(s.previous_epoch = 0, l.turn > 1 OR l.join_rank <> 0, p.epoch IS NULL
    OR (p.station <> s.station AND coalesce(d.epoch, 0) <= p.epoch))

-- view clients_moved_at_midnight if until and any('sessions_with_unknown_past', 'is_late')
-- One row for each client that changed station or incarnation around midnight, and whose earlier history may be
-- incomplete. Each station ends the day by its own clock, so the client's last events at the old station may be in
-- tomorrow's log. The next night reads those. `epoch` is that of the first session after such a move.
SELECT o.client, min(s.epoch) AS epoch
FROM {{ ref('sessions_with_unknown_past') }} o JOIN {{ ref('logged_sessions') }} s ON s.session = o.session
WHERE o.is_late
GROUP BY o.client
