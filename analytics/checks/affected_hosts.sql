-- The hosts whose history goes beyond what the logs show. doubts.sql draws the conclusions.

-- table clients_ahead if any('journal_rows')
-- One row for each client whose journal has a session or a position that the stations' logs do not reach, with the
-- first such delivery. Sessions before the client's first logged one do not count, because they may have been settled.
-- Nor do deliveries that happened during a gap of an earlier day.
SELECT g.client, min(g.place) AS place, min_by(g.wall, g.log) AS wall
FROM {{ ref('journal_rows') }} g
LEFT JOIN {{ ref('logged_sessions') }} s ON s.client = g.client AND s.epoch = g.epoch
LEFT JOIN {{ ref('order_ends') }} x ON x.station = s.station
LEFT JOIN (SELECT client, min(epoch) AS epoch FROM {{ ref('logged_sessions') }} GROUP BY client) oldest
    ON oldest.client = g.client
WHERE if(s.epoch IS NULL, g.epoch > coalesce(oldest.epoch, 0), g.cursor > coalesce(x.highest, 0))
    AND (g.wall >= {{ unaudited_from }} OR {{ severity_of('g.wall', *gap_ends) }} <> 'earlier')
GROUP BY g.client

-- check journal_ahead if any('clients_ahead')
-- says the journal of {host} continues at {place:place}, which the stations' logs do not reach
-- Finds a lack of evidence: a journal records deliveries beyond the end of the stations' logs. Just before midnight
-- this is only information, because the host's clock may merely be behind the station's.
-- Example: ada's journal has a delivery at position 9 of station 1, whose uploaded log ends at position 6.
SELECT if(wall >= {{ margin_start }}, 'info', 'undecided') AS severity, client, place, wall
FROM {{ ref('clients_ahead') }}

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

-- view short_logs
-- One row for each station whose log may end early, with the time of the first entry that it lacks.
--
-- A log whose segments are complete can still end early, because its upload lags or its clock is far ahead. The only
-- sign is that it lacks own entries which other stations have, and those may just be in transit.
SELECT station, wall
FROM {{ ref('entries_missing_at_origin') }} WHERE severity = 'undecided' AND NOT {{ among('station', gap_ends) }}

-- view clients_beyond_short_logs
-- One row for each client and each station of `short_logs` whose log may lack part of that client's history.
--
-- The missing end can hide deliveries only from before a session to which no logged handoff leads, and only if all of
-- this holds:
--
-- - The log has no later session of the client, nor its JOIN entry.
-- - The previous session is in no log, or the host's report of it goes beyond the logged order.
--
-- It can also hide the expiry that explains a gap notice. If it lacks a PROGRESS entry, that entry may have published
-- the end of a subscription of a host that has since moved.
WITH unlogged AS (
    SELECT l.station, x.slot, min(x.n) AS n
    FROM {{ ref('entries') }} x CROSS JOIN {{ ref('short_logs') }} l WHERE {{ pick('x.position', 'l.station') }} IS NULL
    GROUP BY l.station, x.slot)
SELECT s.client, u.station
FROM {{ ref('sessions_with_unknown_past') }} o
JOIN {{ ref('logged_sessions') }} s ON s.session = o.session
JOIN unlogged u ON coalesce(o.former = u.station, true)
ANTI JOIN {{ ref('logged_sessions') }} later
    ON later.client = s.client AND later.station = u.station AND later.session >= s.session
LEFT JOIN {{ ref('client_starts') }} f ON f.first_session = s.session AND s.previous_epoch = 0
LEFT JOIN {{ ref('entries') }} j ON j.id = f.join_id
LEFT JOIN {{ ref('logged_sessions') }} p ON p.client = s.client AND p.epoch = s.previous_epoch
LEFT JOIN {{ ref('order_ends') }} e ON e.station = u.station
LEFT JOIN {{ ref('resumptions') }} r ON r.client = s.client AND r.epoch = s.epoch AND r.station = s.station
WHERE {{ pick('j.position', 'u.station') }} IS NULL AND (o.former IS NULL OR s.cursor > coalesce(e.highest, 0)
    OR (r.client IS NOT NULL
        AND {{ item('coalesce(r.given, s.base)', 'u.slot') }} > greatest(u.n - 1, {{ item('p.base', 'u.slot') }})))
{% if any('changes') %}
UNION
SELECT o.client, l.station
FROM {{ ref('sessions_with_unknown_past') }} o JOIN {{ ref('short_logs') }} l ON l.station = o.former
SEMI JOIN {{ ref('changes') }} c ON c.client = o.client AND c.is_sub
SEMI JOIN {{ ref('entries') }} x ON x.slot = l.station AND x.kind = {{ Kind.PROGRESS }} AND NOT x.has_origin
{% endif %}
UNION
SELECT n.client, l.station FROM {{ ref('gap_notices') }} n CROSS JOIN {{ ref('short_logs') }} l WHERE n.reason IS NULL
