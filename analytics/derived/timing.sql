-- Latencies and handoff gaps. They span the clocks of two stations, so they can be negative.

-- query latency_counts
-- One row for each bucket of each histogram, as model/tables.py describes them. A latency runs from the acceptance to
-- the acknowledgement. Each histogram of deliveries has a twin that `is_online`, without the time offline. Both come
-- from one pass over the deliveries, which counts them by the pair of their buckets.
WITH timed AS (
    SELECT client, station, message_count, CAST(floor(wall / {{ HOUR }}) AS BIGINT) AS hour,
        {{ histogram_bucket('wall - sent_at') }} AS whole, {{ histogram_bucket('wall - sent_at - offline') }} AS online
    FROM {{ ref('counted_claims') }} WHERE NOT is_expired),
paired AS (
    SELECT CASE WHEN client IS NOT NULL THEN 'client' WHEN hour IS NOT NULL THEN 'hour' ELSE 'home' END AS subject,
        coalesce(client, hour, station) AS id, whole, online, {{ total() }} AS count
    FROM timed
    GROUP BY GROUPING SETS ((client, whole, online), (hour, whole, online), (station, whole, online)))
SELECT subject, id, if(is_online, online, whole) AS bucket, CAST(sum(count) AS BIGINT) AS count, is_online
FROM paired CROSS JOIN (VALUES (false), (true)) AS twins (is_online)
GROUP BY subject, id, if(is_online, online, whole), is_online
UNION ALL
SELECT 'station', station, bucket, {{ total() }}, false
FROM (SELECT station, message_count, {{ histogram_bucket('placed_at - sent_at') }} AS bucket FROM {{ ref('placements') }}
      WHERE station <> slot AND placed_at >= {{ since }})
GROUP BY station, bucket

-- table handoff_gaps
-- One row for each session that continues an earlier one: the time from the last acknowledged delivery of the earlier
-- session to the first one of this session.
SELECT client, epoch, former, station, began, ended
FROM (
    SELECT client, epoch, station, earliest AS ended, lag(station) OVER own AS former, lag(latest) OVER own AS began
    FROM (
        SELECT client, epoch, station, min(wall) AS earliest, max(wall) AS latest
        FROM {{ ref('claims') }} WHERE acked AND wall > 0
        GROUP BY client, epoch, station)
    WINDOW own AS (PARTITION BY client ORDER BY epoch, station))
WHERE former IS NOT NULL AND ended >= {{ since }}

-- query pending_counts if any('pending')
-- One row for each client with pending messages.
SELECT client, {{ total() }} AS count FROM {{ with_counts(ref('pending')) }} GROUP BY client
