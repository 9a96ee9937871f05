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
SELECT if({{ 'wall >= ' ~ (until - margin) if until else 'false' }}, 'info', 'undecided') AS severity, client, place, wall
FROM clients_ahead

-- view unsure_clients if any('exposed_clients') or any('clients_ahead')
SELECT client FROM exposed_clients
{% if any('clients_ahead') %}UNION SELECT client FROM clients_ahead{% endif %}
