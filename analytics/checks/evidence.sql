-- Gaps in the evidence that only the events show. completeness.py checks the files. All findings are undecided.

-- table claimed_streams
-- The highest entry of each origin that some base covers.
SELECT slot, max(base) AS claimed FROM {{ ref('bases') }} GROUP BY slot

-- query mentioned_stations
SELECT slot FROM {{ ref('streams') }}
UNION SELECT slot FROM {{ ref('claimed_streams') }} WHERE claimed > 0
UNION SELECT slot FROM {{ ref('handoff_events') }}

-- check positions_missing if any('position_gaps')
-- says the order of station {station} has no {positions} in its log
-- A log begins with the entries that its station has at that moment. Positions may be missing among and after those.
WITH beginnings AS (SELECT station, min_by(wall, position) AS wall FROM {{ ref('orders') }} GROUP BY station)
SELECT 'undecided' AS severity, g.station, g.low + 1 AS place, g.high - 1 AS other_place, high.wall,
    g.high - g.low - 1 AS count,
    if(g.high = g.low + 2, concat('position ', g.low + 1), concat('positions ', g.low + 1, ' to ', g.high - 1))
    AS positions
FROM {{ ref('position_gaps') }} g
JOIN {{ ref('orders') }} low ON low.station = g.station AND low.position = g.low
JOIN {{ ref('orders') }} high ON high.station = g.station AND high.position = g.high
JOIN beginnings b ON b.station = g.station
WHERE low.seg <> 1 OR low.wall <> b.wall

-- check order_short if not floor
-- says hosts of station {station} have acknowledged its order up to position {place}, but its log ends at {logged}
SELECT 'undecided' AS severity, s.station, max(s.reported) AS place, coalesce(max(x.highest), 0) AS logged
FROM {{ ref('logged_sessions') }} s LEFT JOIN {{ ref('order_extents') }} x ON x.station = s.station
{% if until and any('straddlers') %}ANTI JOIN {{ ref('straddlers') }} z ON z.client = s.client{% endif %}
GROUP BY s.station
HAVING max(s.reported) > coalesce(max(x.highest), 0)
