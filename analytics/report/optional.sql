-- The topic messages that a host may or may not have received. No check requires them, and `claims` has no row for
-- them, so the report says how many there were (see coverage.py).

-- query optional_counts if any('subscription_ends')
-- One row for each reason, with the number of pairs of a client and a message that became optional in this night.
--
-- A message is optional if the session in which the client passes it allows it without requiring it. One that was in
-- flight at the end of a subscription is optional even if the client left that session without passing it.
--
-- Nights overlap, so a pair counts only if the message is new, or if the end or the contest of the subscription is.
WITH ends AS (
    SELECT x.client, x.topic, x.change, x.epoch, x.final_epoch, c.is_contested,
        if(c.is_contested, r.wall, l.wall) >= {{ since }} AS is_new
    FROM {{ ref('subscription_ends') }} x
    JOIN {{ ref('changes') }} c ON c.client = x.client AND c.topic = x.topic AND c.change = x.change
    LEFT JOIN (SELECT message, max(wall) AS wall FROM {{ ref('all_entries') }} WHERE is_contested GROUP BY message) r
        ON r.message = x.change
    LEFT JOIN (
        SELECT client, topic, epoch, cursor, min(wall) AS wall
        FROM {{ ref('logged_ends') }} GROUP BY client, topic, epoch, cursor) l
        ON l.client = x.client AND l.topic = x.topic AND l.epoch = x.epoch AND l.cursor = x.cursor),
permitted AS (
    SELECT p.client, p.message, x.is_contested, x.is_new
    FROM {{ ref('deciding_sessions') }} p
    JOIN {{ with_via(ref('messages'), 'addressee', any('wildcards')) }} m ON m.message = p.message
    JOIN ends x ON x.client = p.client AND x.topic = m.via
    JOIN {{ ref('subscription_ranges') }} v ON v.client = x.client AND v.topic = x.topic AND v.change = x.change
    JOIN {{ ref('logged_sessions') }} s ON s.session = v.session
    WHERE m.scope = {{ TO_TOPIC }} AND v.depth = 0 AND v.required < v.allowed
        AND (v.session = p.session OR (v.session < p.session AND s.epoch = x.final_epoch))
        -- A message that the station has yet to order follows all those that it has.
        AND coalesce({{ pick('m.position', 'v.station') }}, {{ NEVER - 1 }})
            BETWEEN greatest(v.low, v.required) + 1 AND v.allowed
    {% if any('spools') %}
    UNION ALL
    SELECT p.client, p.message, x.is_contested, x.is_new
    FROM {{ with_via(ref('spools'), 'addressee', any('wildcards')) }} p
    JOIN ends x ON x.client = p.client AND x.topic = p.via AND x.epoch = p.epoch
    ANTI JOIN {{ ref('spooled') }} s ON s.session = p.session AND s.position = p.position
    WHERE p.scope = {{ TO_TOPIC }} AND NOT p.repeats_settled
    {% endif %}),
-- Another subscription of the client, such as a wildcard, may cover the same message.
checked AS (
    SELECT client, message FROM {{ ref('subscribed_messages') }} SEMI JOIN {{ ref('subscription_ends') }} USING (client)
    UNION ALL
    SELECT client, message FROM {{ ref('claims') }} SEMI JOIN {{ ref('subscription_ends') }} USING (client) WHERE acked)
SELECT reason, {{ total() }} AS count
FROM (
    SELECT if(bool_or(c.is_contested), 'subscription_contested', 'subscription_ended') AS reason,
        min(c.message_count) AS message_count
    FROM {{ with_counts('permitted') }} c
    ANTI JOIN checked k ON k.client = c.client AND k.message = c.message
    LEFT JOIN {{ ref('counted_messages') }} m ON m.message = c.message
    WHERE c.is_new OR m.message IS NOT NULL
    GROUP BY c.client, c.message)
GROUP BY reason
