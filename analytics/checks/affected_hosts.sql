-- The hosts about which nothing is certain, because a station may know more about them than its log shows.

-- table exposed_clients if incomplete
SELECT client, min_by(reason, rank) AS reason
FROM (
    SELECT client, -session AS rank, concat('it had a session at station ', station) AS reason
    FROM logged_sessions WHERE {{ among('station', incomplete) }}
    UNION ALL
    SELECT client, e * {{ SLOT_LIMIT }} + successor, concat('it was handed off to station ', successor)
    FROM handoffs WHERE {{ among('successor', incomplete) }}
    UNION ALL
    SELECT client, {{ NEVER }}, concat('it was enrolled at station ', shiftright(host, 32))
    FROM clients ANTI JOIN logged_sessions USING (client) WHERE {{ among('shiftright(host, 32)', incomplete) }})
GROUP BY client

-- check evidence if any('exposed_clients')
-- says host {host}: {reason}, whose log is incomplete
SELECT 'undecided' AS severity, client, reason FROM exposed_clients

-- table clients_ahead if any('journal_rows')
-- The clients whose journals have a session or a position that the logs do not reach. Sessions before a client's first
-- logged one may have been settled.
SELECT g.client, min(g.place) AS place, min_by(g.wall, g.log) AS wall
FROM journal_rows g
LEFT JOIN logged_sessions s ON s.client = g.client AND s.e = g.e
LEFT JOIN order_ends x ON x.station = s.station
LEFT JOIN (SELECT client, min(e) AS e FROM logged_sessions GROUP BY client) oldest ON oldest.client = g.client
WHERE if(s.e IS NULL, g.e > coalesce(oldest.e, 0), g.c > coalesce(x.highest, 0))
GROUP BY g.client

-- check journal_ahead if any('clients_ahead')
-- says the journal of {host} continues at {place:place}, which the stations' logs do not reach
-- Just before midnight, the host's clock may merely be behind the station's.
SELECT if(wall >= {{ edge }}, 'info', 'undecided') AS severity, client, place, wall
FROM clients_ahead

-- table orphaned_sessions
-- The sessions that continue a history whose end the logs may lack: the previous session is in no log, its station has
-- logged no handoff, or it belongs to an earlier incarnation. The clocks may disagree on whether one `is_late`.
WITH departures AS (SELECT client, station, max(e) AS e FROM handoffs GROUP BY client, station),
late_sessions AS (SELECT DISTINCT b.session FROM bases b JOIN streams t ON t.slot = b.slot WHERE b.base >= t.first_late)
SELECT s.client, p.station AS former, s.wall >= {{ edge }} OR z.session IS NOT NULL AS is_late
FROM logged_sessions s
LEFT JOIN logged_sessions p ON p.client = s.client AND p.e = s.le
LEFT JOIN departures d ON d.client = p.client AND d.station = p.station
LEFT JOIN lifetimes l ON l.first_session = s.session
LEFT JOIN late_sessions z ON z.session = s.session
WHERE if(s.le = 0, l.turn > 1 OR l.join_rank <> 0, p.e IS NULL OR (p.station <> s.station AND coalesce(d.e, 0) <= p.e))

-- view straddlers if until and any('orphaned_sessions', 'is_late')
-- Each log ends at its own midnight, so it may lack what these clients did before they moved. The next night has that.
SELECT DISTINCT client FROM orphaned_sessions WHERE is_late

-- table unsure_clients if incomplete or any('disowned') or any('clients_ahead')
-- An absence proves nothing about these clients. A station's log may end early although its segments are complete: it
-- was lost before it closed the last one, or its clock is far ahead.
SELECT client FROM exposed_clients
{% if any('clients_ahead') %}UNION SELECT client FROM clients_ahead{% endif %}
{% if incomplete or any('disowned', "severity <> 'violation'") %}
UNION SELECT client FROM orphaned_sessions WHERE former IS NULL
UNION SELECT client FROM logged_sessions WHERE station IN (SELECT station FROM disowned WHERE severity <> 'violation')
{% endif %}

-- query unsure_hosts if any('unsure_clients')
SELECT client FROM unsure_clients
