-- The hosts about which nothing is certain, because a station that may know more has an incomplete log.

-- table unsure_clients if incomplete
SELECT client, min_by(reason, rank) AS reason
FROM (
    SELECT client, -session AS rank, concat('it had a session at station ', station) AS reason
    FROM logged_sessions WHERE {{ among('station', incomplete) }}
    UNION ALL
    SELECT client, e * {{ SLOT_LIMIT }} + successor, concat('custody was promised to station ', successor)
    FROM handoffs WHERE {{ among('successor', incomplete) }}
    UNION ALL
    SELECT client, {{ NEVER }}, concat('it was enrolled at station ', shiftright(host, 32))
    FROM clients ANTI JOIN logged_sessions USING (client) WHERE {{ among('shiftright(host, 32)', incomplete) }})
GROUP BY client

-- check evidence if any('unsure_clients')
-- says host {host}: {reason}, whose log is incomplete
SELECT 'undecided' AS severity, client, reason FROM unsure_clients
