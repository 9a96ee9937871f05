-- The clients that may receive entries which the night does not have. doubts.sql reports them as `below_window`.
--
-- A settled entry is carried only for the clients that awaited it then. An event with `seg = 0` is a carried one.

-- view settled_origins
-- One row for each station, with the last of its entries that an earlier night has settled. No base reaches beyond the
-- cut of a station that has ended.
SELECT slot, least({{ lookup('slot', floor, 1) }} - 1, {{ lookup('slot', cuts, NEVER) }}) AS last_settled
FROM {{ all_slots('k') }}

-- view clients_after_expiry
-- One row for each host whose backlog an earlier night dropped after an expiry or a departure, and which then went on
-- in a session without the notice of a gap. `client` is the incarnation in that session. This need not be a fault: a
-- correct station may have admitted the host before it learned of the expiry or departure.
WITH carried AS (
    SELECT host, max_by(incarnation, wall) AS incarnation, max(wall) AS wall
    FROM {{ ref('session_events') }} WHERE seg = 0 GROUP BY host),
dropped AS (
    SELECT m.host, max(m.wall) AS wall
    FROM {{ ref('member_events') }} m LEFT JOIN carried k ON k.host = m.host
    WHERE m.seg = 0 AND m.what <> {{ ENROLLED }}
        AND (m.what = {{ LEFT }} OR k.host IS NULL OR (m.incarnation IN (0, k.incarnation) AND m.wall >= k.wall))
    GROUP BY m.host)
SELECT min_by(s.client, s.wall) AS client
FROM {{ ref('logged_sessions') }} s JOIN dropped d ON d.host = s.host AND s.last_wall > d.wall
GROUP BY s.host
HAVING min_by(if(s.gap AND s.wall > d.wall, 1, 0), s.wall) = 0

-- view repeating_clients
-- One row for each client with a session that begins before settled entries which another incarnation of its host has
-- acknowledged. That can be correct, because the host's replicated floor lags behind its acknowledgements. There is no
-- row if a carried session shows that an earlier night knew of this, because that night has passed on the doubt or seen
-- it end.
--
-- Only this step finds the following history. On Monday, bob's old phone acknowledges m, and the night settles m. On
-- Tuesday, his new phone begins before m. Monday's night could not know of that device.
SELECT DISTINCT s.client
FROM {{ ref('logged_sessions') }} s
JOIN {{ ref('clients') }} own ON own.client = s.client
JOIN {{ ref('clients') }} other ON other.host = s.host AND other.client <> s.client
JOIN {{ ref('carried_last_acks') }} m ON m.client = other.client
    AND {{ item('s.base', 'm.slot') }} < least(m.n, {{ lookup('m.slot', cuts, NEVER) }})
ANTI JOIN {{ ref('session_events') }} k ON k.seg = 0 AND k.host = s.host AND k.incarnation = own.incarnation
    AND (k.epoch >= s.epoch OR {{ item('k.base', 'm.slot') }} <= {{ item('s.base', 'm.slot') }})

-- view discovered_clients
-- One row for each client that starts before the last settled entry of some origin (`station`), and whose host the
-- previous night did not know well enough to carry a backlog. Because of a gap, those entries were settled before the
-- audit knew the host, or knew a session to which its subscriptions could apply.
WITH known AS (
    SELECT host FROM {{ ref('session_events') }} WHERE seg = 0
    UNION
    SELECT m.host
    FROM {{ ref('member_events') }} m ANTI JOIN {{ ref('subscribed_events') }} s ON s.host = m.host AND s.seg = 0
    WHERE m.seg = 0 AND m.what = {{ ENROLLED }})
SELECT l.client, min(k.slot) AS station
FROM {{ ref('client_starts') }} l
ANTI JOIN known h ON h.host = l.host
LEFT JOIN {{ ref('logged_sessions') }} s ON s.session = l.first_session
JOIN {{ ref('settled_origins') }} k
    ON greatest({{ pick('l.start', 'k.slot') }}, {{ item('s.base', 'k.slot') }}) < k.last_settled
GROUP BY l.client

-- table uncarried_clients if floor or any('doubts')
-- One row for each client and each reason for which it may receive settled entries that were not carried for it.
-- `doubt` is the carried doubt that says so, or null if this night has found the reason.
SELECT client, doubt, station FROM {{ ref('doubts') }} WHERE cause = 'below_window'
{% if floor %}UNION ALL SELECT client, NULL, 0 FROM {{ ref('clients_after_expiry') }}{% endif %}
{% if any('carried_last_acks') %}UNION ALL SELECT client, NULL, 0 FROM {{ ref('repeating_clients') }}{% endif %}
{% if gap_ends %}UNION ALL SELECT client, NULL, station FROM {{ ref('discovered_clients') }}{% endif %}
{% if any('missing_from_state') %}
UNION ALL
SELECT client, NULL, 0 FROM {{ ref('clients') }} SEMI JOIN {{ ref('missing_from_state') }} USING (host, incarnation)
{% endif %}

-- view unknown_backlogs if any('uncarried_clients') or gap_ends
-- One row for each client and each reason for which it may receive entries that this night does not have, with whether
-- that `affects_day`, and the time at which the doubt ends. `ends_at` is `NEVER` while it lasts, and 0 if the host is
-- no longer active. The entries were settled and not carried for the client or, in the last branch, are in no log.
--
-- A backlog that was not carried affects every day on which the client or a later incarnation advances, until that
-- `is_past` the settled entries. The delivery of an unsettled entry shows this, and so does an acknowledged position or
-- a base beyond the settled entries. A return that is notified of a gap is no advance, nor is the position it reports.
WITH affected AS (
    SELECT u.*, c.host, coalesce(i.turn, 0) AS turn
    FROM {{ ref('uncarried_clients') }} u JOIN {{ ref('clients') }} c ON c.client = u.client
    LEFT JOIN {{ ref('incarnations') }} i ON i.client = u.client),
attended AS (
    SELECT u.client AS affected_client, s.*
    FROM affected u JOIN {{ ref('incarnations') }} i ON i.host = u.host AND i.turn >= u.turn
    JOIN {{ ref('logged_sessions') }} s ON s.client = i.client AND s.seen),
unsettled AS (SELECT station, min(position) AS position FROM {{ ref('placements') }} GROUP BY station),
advances AS (
    SELECT s.affected_client, a.wall, coalesce(a.cursor >= x.position - 1, false) AS is_past,
        g.client IS NOT NULL AS is_notified
    FROM attended s
    JOIN {{ ref('acks') }} a ON a.client = s.client AND a.epoch = s.epoch AND a.cursor > 0
    LEFT JOIN unsettled x ON x.station = s.station
    LEFT JOIN {{ ref('logged_sessions') }} g ON g.client = a.client AND g.wall = a.wall AND g.gap AND a.is_hello
    UNION ALL
    SELECT s.affected_client, min(d.wall), true, false
    FROM attended s JOIN {{ ref('claims') }} d ON d.client = s.client AND d.epoch = s.epoch
    WHERE d.acked AND d.position > 0 AND {{ n_of('d.id') }} >= {{ lookup(slot_of('d.id'), floor, 0) }}
    GROUP BY s.affected_client
    UNION ALL
    SELECT s.affected_client, s.wall, true, s.gap
    FROM attended s
    ANTI JOIN {{ ref('settled_origins') }} k ON {{ item('s.base', 'k.slot') }} < k.last_settled),
progress AS (
    SELECT affected_client, coalesce(min(if(is_past, wall, NULL)), {{ NEVER }}) AS ends_at,
        min(if(wall >= {{ unaudited_from }} AND NOT is_notified, wall, NULL)) AS first_of_day
    FROM advances GROUP BY affected_client)
SELECT u.client, u.doubt, u.station, coalesce(p.first_of_day <= p.ends_at, false) AS affects_day,
    if(coalesce(l.is_active, true), coalesce(p.ends_at, {{ NEVER }}), 0) AS ends_at
FROM affected u
LEFT JOIN progress p ON p.affected_client = u.client
LEFT JOIN (SELECT host, bool_or(is_active) AS is_active FROM {{ ref('client_starts') }} GROUP BY host) l
    ON l.host = u.host
{% if gap_ends %}
UNION ALL
SELECT s.client, NULL, min(k.slot), true, 0
FROM {{ ref('sessions_crossing_gaps') }} s
JOIN {{ all_slots('k') }}
    ON {{ item('s.base', 'k.slot') }} < least({{ lookup('k.slot', last_unknown, 0) }}, {{ lookup('k.slot', cuts, NEVER) }})
GROUP BY s.client
{% endif %}
