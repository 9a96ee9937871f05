-- The aggregates behind the report's figures. Their size depends on hosts and stations, not on messages.

-- query message_counts
SELECT kind, CAST(floor(first_wall / {{ HOUR }}) AS BIGINT) % 24 AS hour, count(*) AS count
FROM {{ ref('counted_messages') }}
GROUP BY ALL

-- query expired_count if any('deadlines')
SELECT count(*) AS count FROM {{ ref('counted_claims') }} WHERE is_expired

-- table moves
-- The sessions that a host saw after another one. It is a handoff if the station differs.
SELECT client, former, station, CAST(floor(wall / {{ HOUR }}) AS BIGINT) % 24 AS hour
FROM (SELECT *, lag(station) OVER (PARTITION BY client ORDER BY session) AS former
    FROM {{ ref('logged_sessions') }} WHERE seen)
WHERE former IS NOT NULL AND wall >= {{ since }}

-- query move_counts
SELECT client, former, station, hour, count(*) AS count
FROM {{ ref('moves') }}
WHERE former <> station
GROUP BY GROUPING SETS ((client), (former, station), (hour))

-- query reconnection_count
SELECT count(*) AS count FROM {{ ref('moves') }} WHERE former = station

-- query gap_counts
WITH handoff_gaps AS (
    SELECT client, station, CAST(floor(ended / {{ HOUR }}) AS BIGINT) % 24 AS hour, greatest(ended - began, 0) AS gap,
        {{ histogram_bucket('greatest(ended - began, 0)') }} AS bucket
    FROM {{ ref('gaps') }} WHERE former <> station)
SELECT client, station, hour, bucket, count(*) AS count, max(gap) AS longest
FROM handoff_gaps
GROUP BY GROUPING SETS ((client), (station), (hour, bucket))

-- query live_counts if any('live_events') or any('handed_events') or any('untold_events')
SELECT station, sum(taken) AS taken, sum(handed) AS handed, sum(hosts) AS deliveries, sum(untold) AS untold
FROM (
    SELECT station, wall, 1 AS taken, 0 AS handed, 0 AS hosts, 0 AS untold FROM {{ ref('live_events') }}
    UNION ALL SELECT station, wall, 0, 1, hosts, 0 FROM {{ ref('handed_events') }}
    UNION ALL SELECT station, wall, taken, handed, 0, taken + handed FROM {{ ref('untold_events') }})
WHERE wall >= {{ since }}
GROUP BY station

-- query missed_counts if any('missed_events')
SELECT station, cause, sum(count) AS count
FROM {{ ref('missed_events') }} WHERE wall >= {{ since }} GROUP BY station, cause
ORDER BY cause
