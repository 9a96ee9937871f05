-- Latencies and handoff gaps. They span the clocks of two stations, so they can be negative.

-- table latencies
-- Histograms, as model/tables.py describes them. A latency runs from the acceptance to the acknowledgement.
WITH timed AS (
    SELECT client, station, CAST(floor(wall / {{ HOUR }}) AS BIGINT) AS hour,
        {{ histogram_bucket('wall - sent_at') }} AS bucket
    FROM {{ ref('counted_claims') }} WHERE NOT is_expired)
SELECT CASE WHEN client IS NOT NULL THEN 'client' WHEN hour IS NOT NULL THEN 'hour' ELSE 'home' END AS subject,
    coalesce(client, hour, station) AS id, bucket, count(*) AS count
FROM timed
GROUP BY GROUPING SETS ((client, bucket), (hour, bucket), (station, bucket))
UNION ALL
SELECT 'station', station, bucket, count(*)
FROM (SELECT station, {{ histogram_bucket('placed_at - sent_at') }} AS bucket FROM {{ ref('placements') }}
      WHERE station <> slot AND placed_at >= {{ since }})
GROUP BY station, bucket

-- table gaps
-- From the last acknowledged delivery of a session to the first one of a later session.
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
SELECT client, count(*) AS count FROM {{ ref('pending') }} GROUP BY client
