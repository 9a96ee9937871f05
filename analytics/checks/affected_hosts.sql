-- The hosts whose history goes beyond what the logs show. doubts.sql draws the conclusions.

-- table clients_ahead if any('journal_rows')
-- The clients whose journals have a session or a position that the logs do not reach. Sessions before a client's first
-- logged one may have been settled, and an earlier day's gap explains what happened during it.
SELECT g.client, min(g.place) AS place, min_by(g.wall, g.log) AS wall
FROM {{ ref('journal_rows') }} g
LEFT JOIN {{ ref('logged_sessions') }} s ON s.client = g.client AND s.epoch = g.epoch
LEFT JOIN {{ ref('order_ends') }} x ON x.station = s.station
LEFT JOIN (SELECT client, min(epoch) AS epoch FROM {{ ref('logged_sessions') }} GROUP BY client) oldest
    ON oldest.client = g.client
WHERE if(s.epoch IS NULL, g.epoch > coalesce(oldest.epoch, 0), g.cursor > coalesce(x.highest, 0))
    AND (g.wall >= {{ unjudged_from }} OR {{ weighed('g.wall', *gap_ends) }} <> 'earlier')
GROUP BY g.client

-- check journal_ahead if any('clients_ahead')
-- says the journal of {host} continues at {place:place}, which the stations' logs do not reach
-- Just before midnight, the host's clock may merely be behind the station's.
SELECT if(wall >= {{ edge }}, 'info', 'undecided') AS severity, client, place, wall
FROM {{ ref('clients_ahead') }}

-- table orphaned_sessions
-- The sessions that continue a history whose end the logs may lack: the previous session is in no log, its station has
-- logged no handoff, or it belongs to an earlier incarnation. The clocks may disagree on whether one `is_late`.
WITH departures AS (SELECT client, station, max(epoch) AS epoch FROM {{ ref('handoffs') }} GROUP BY client, station),
late_sessions
    AS (SELECT DISTINCT b.session
        FROM {{ ref('bases') }} b JOIN {{ ref('streams') }} t ON t.slot = b.slot WHERE b.base >= t.first_late)
SELECT s.session, s.client, p.station AS former, s.wall >= {{ edge }} OR z.session IS NOT NULL AS is_late
FROM {{ ref('logged_sessions') }} s
LEFT JOIN {{ ref('logged_sessions') }} p ON p.client = s.client AND p.epoch = s.previous_epoch
LEFT JOIN departures d ON d.client = p.client AND d.station = p.station
LEFT JOIN {{ ref('lifetimes') }} l ON l.first_session = s.session
LEFT JOIN late_sessions z ON z.session = s.session
WHERE if(s.previous_epoch = 0, l.turn > 1 OR l.join_rank <> 0, p.epoch IS NULL
    OR (p.station <> s.station AND coalesce(d.epoch, 0) <= p.epoch))

-- view straddlers if until and any('orphaned_sessions', 'is_late')
-- Each log ends at its own midnight, so it may lack what these clients did before they moved. The next night has that.
SELECT DISTINCT client FROM {{ ref('orphaned_sessions') }} WHERE is_late
