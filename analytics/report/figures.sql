-- The aggregates behind the report's figures. Their size depends on hosts and stations, not on messages.

-- query message_counts
-- One row for each kind of message and hour of the day.
SELECT kind, CAST(floor(first_wall / {{ HOUR }}) AS BIGINT) % 24 AS hour, {{ total() }} AS count
FROM {{ ref('counted_messages') }}
GROUP BY ALL

-- query expired_count if any('deadlines')
-- One row in all, with the number of messages that hosts skipped as expired.
SELECT {{ total() }} AS count FROM {{ ref('counted_claims') }} WHERE is_expired

-- query move_counts
-- One row for each client, each pair of stations and each hour, with the number of sessions that a host saw after
-- another one. Those at another station are handoffs, and are counted apart from reconnections.
WITH moves AS (
    SELECT client, former, station, former <> station AS is_handoff, CAST(floor(wall / {{ HOUR }}) AS BIGINT) % 24
        AS hour
    FROM (SELECT *, lag(station) OVER (PARTITION BY client ORDER BY session) AS former
        FROM {{ ref('logged_sessions') }} WHERE seen)
    WHERE former IS NOT NULL AND wall >= {{ since }})
SELECT is_handoff, client, former, station, hour, count(*) AS count
FROM moves
GROUP BY GROUPING SETS ((is_handoff, client), (is_handoff, former, station), (is_handoff, hour))

-- query gap_counts
-- One row for each client, each station, and each histogram bucket of each hour, with the number of handoff gaps and
-- the longest.
WITH between_stations AS (
    SELECT client, station, CAST(floor(ended / {{ HOUR }}) AS BIGINT) % 24 AS hour, greatest(ended - began, 0) AS gap,
        {{ histogram_bucket('greatest(ended - began, 0)') }} AS bucket
    FROM {{ ref('handoff_gaps') }} WHERE former <> station)
SELECT client, station, hour, bucket, count(*) AS count, max(gap) AS longest
FROM between_stations
GROUP BY GROUPING SETS ((client), (station), (hour, bucket))

-- query live_counts if any('live_events') or any('handed_events') or any('untold_events')
-- One row for each station that logged live messages.
SELECT station, sum(taken) AS taken, sum(handed) AS handed, sum(hosts) AS deliveries, sum(untold) AS untold
FROM (
    SELECT station, wall, 1 AS taken, 0 AS handed, 0 AS hosts, 0 AS untold FROM {{ ref('live_events') }}
    UNION ALL SELECT station, wall, 0, 1, hosts, 0 FROM {{ ref('handed_events') }}
    UNION ALL SELECT station, wall, taken, handed, 0, taken + handed FROM {{ ref('untold_events') }})
WHERE wall >= {{ since }}
GROUP BY station

-- query missed_counts if any('missed_events')
-- One row for each station and cause for which it missed live messages.
SELECT station, cause, sum(count) AS count
FROM {{ ref('missed_events') }} WHERE wall >= {{ since }} GROUP BY station, cause
ORDER BY cause
