-- The messages that the stations discarded, with good reason, while they waited for a host.
--
-- The reason is an expiry, the end of the membership, or a new device that does not inherit them. For example, ada
-- sends bob three messages while he is away, and his station then logs his expiry. That night has three discards.
-- When bob returns a week later, his gap notice gets the same number from `carried_discards` (see model/discards.py).

-- table absences
-- One row for each time that a client stayed away until a gap notice, and for each client that will not return.
--
-- `host` and `began` identify it in every night: `began` is the start of the host's last session before it, or 0.
-- `notice` is the session that notified the host of the gap, if there is one yet. `ended_at`, `station` and `cause` are
-- those of the first event that ended the client's backlog. They are null if none did, as after the loss of a station.
WITH visits AS (
    SELECT s.session, s.client, s.host, s.wall, s.gap, s.base, l.turn,
        coalesce(lag(s.wall) OVER own, 0) AS began, lag(s.session) OVER own AS previous
    FROM {{ ref('logged_sessions') }} s JOIN {{ ref('client_starts') }} l ON l.client = s.client
    WHERE s.seen
    WINDOW own AS (PARTITION BY s.host ORDER BY l.turn, s.session)),
stays AS (
    SELECT client, host, began, previous AS last_session, session AS notice, base, wall AS returned_at
    FROM visits WHERE gap
    UNION ALL
    SELECT l.client, l.host, coalesce(max_by(v.wall, v.session), 0), max(v.session), NULL, NULL, {{ NEVER }}
    FROM {{ ref('client_starts') }} l LEFT JOIN visits v ON v.client = l.client
    WHERE NOT l.is_active
    GROUP BY l.client, l.host),
-- A station also logs an expiry for a device that a newer one has replaced. A revocation has no vector. An expiry
-- before the host's first session counts for its first client, even if it names a device that never had a session.
endings AS (
    SELECT l.client, m.wall, m.station,
        CASE
            WHEN m.what = {{ LEFT }} THEN if(size(m.base) > 0, 'left', 'revoked')
            WHEN successor.first_wall <= m.wall THEN 'replaced'
            ELSE 'expired'
        END AS cause
    FROM {{ ref('members') }} m
    JOIN {{ ref('client_starts') }} l ON l.host = m.host
    JOIN {{ ref('incarnations') }} i ON i.client = l.client
    LEFT JOIN {{ ref('incarnations') }} successor ON successor.host = l.host AND successor.turn = l.turn + 1
    WHERE m.wall > 0 AND (m.what = {{ LEFT }} OR (m.what = {{ EXPIRED }} AND (m.client = l.client
        OR (l.turn = 1 AND (m.incarnation = 0 OR i.is_placeholder OR m.wall < i.first_wall))))))
SELECT client, host, began, last_session, notice, base, ended_at, station, cause
FROM (
    SELECT s.*, e.wall AS ended_at, e.station, e.cause,
        row_number() OVER (PARTITION BY s.client, s.notice ORDER BY e.wall, e.station, e.cause) AS turn
    FROM stays s LEFT JOIN endings e ON e.client = s.client AND e.wall BETWEEN s.began AND s.returned_at)
WHERE turn = 1

-- table discards if any('undelivered', "outcome IN ('inactive', 'notified')") or (any('changes') and any('logged_sessions', 'gap AND seen'))
-- One row for each message that a host has not acknowledged and will never receive, with its absence.
--
-- Nothing is kept for a host once its backlog has ended, so later broadcasts and topic messages are not discards. A
-- direct message is one even then, because a station accepted it before it knew. Presence and arrival reports do
-- not count. A row `is_new` unless an earlier night has counted it. Rows without a `cause` serve only the gap notices.
{% set had_waited -%}
    (m.kind = {{ Kind.MAIL }} OR coalesce({{ pick('x.wall', 'a.station') }}, m.first_wall) <= a.ended_at)
{%- endset %}
WITH unreceived AS (
    SELECT client, message, outcome = 'notified' AS is_notified
    FROM {{ ref('undelivered') }} WHERE outcome IN ('inactive', 'notified') AND NOT by_journal
    {% if any('deciding_sessions') and any('logged_sessions', 'gap AND seen') %}
    UNION
    -- A gap ends the subscriptions, so `undelivered` lacks the topic messages that had waited until then.
    SELECT p.client, p.message, true
    FROM {{ ref('deciding_sessions') }} p
    SEMI JOIN {{ ref('absences') }} a ON a.client = p.client AND a.last_session = p.session AND a.notice IS NOT NULL
        AND a.cause IS NOT NULL
    JOIN {{ with_via(ref('messages'), 'addressee', any('wildcards')) }} m ON m.message = p.message
        AND m.scope = {{ TO_TOPIC }} AND m.is_within_cut AND NOT m.is_contested
    SEMI JOIN {{ ref('subscription_ranges') }} v ON v.session = p.session AND v.depth = 0 AND v.topic = m.via
        AND {{ pick('m.position', 'v.station') }} BETWEEN v.low + 1 AND v.required
    ANTI JOIN (SELECT * FROM {{ ref('deliveries') }} SEMI JOIN {{ ref('absences') }} USING (client)) d
        ON d.client = p.client AND d.message = p.message AND d.acked
    {% endif %}),
assigned AS (
    SELECT u.client, u.message, u.is_notified, a.host, a.began, a.station, a.cause, a.ended_at, m.first_wall,
        m.message_count, {{ had_waited }} AS had_waited,
        row_number() OVER (PARTITION BY u.client, u.message ORDER BY a.notice, {{ had_waited }} DESC) AS turn
    FROM unreceived u
    JOIN {{ ref('messages') }} m ON m.message = u.message AND m.kind < {{ Kind.ONLINE }}
    JOIN {{ ref('known_entries') }} x ON x.message = u.message
    JOIN {{ ref('absences') }} a ON a.client = u.client
        AND if(u.is_notified, x.n <= {{ item('a.base', 'x.slot') }},
            a.notice IS NULL AND a.cause IS NOT NULL AND {{ had_waited }}))
SELECT d.client, d.host, d.began, d.message, d.station, d.cause, greatest(d.ended_at, d.first_wall) AS discarded_at,
    d.message_count, (c.host IS NULL OR {{ n_of('d.message') }} > {{ lookup(slot_of('d.message'), counted_entries, 0) }})
        AND (d.cause IS NULL OR greatest(d.ended_at, d.first_wall) >= {{ discards_from }}) AS is_new
FROM assigned d
LEFT JOIN {{ ref('carried_discards') }} c ON c.host = d.host AND c.began = d.began
{% if any('client_starts', 'turn > 1') %}
-- A message that a later device of the host must receive is inherited, not discarded.
ANTI JOIN (
    SELECT earlier.client, o.message
    FROM {{ ref('client_starts') }} earlier
    JOIN {{ ref('client_starts') }} later ON later.host = earlier.host AND later.turn > earlier.turn
    JOIN {{ ref('required_deliveries') }} o ON o.client = later.client) inherited
    ON inherited.client = d.client AND inherited.message = d.message AND NOT d.is_notified
{% endif %}
WHERE d.turn = 1 AND (d.cause IS NULL OR d.had_waited)

-- query discard_counts if any('discards')
-- One row for each absence with discards: how many are `new`, and how many of those belong to the day's figures.
SELECT host, began, min(client) AS client, min(cause) AS cause, {{ total('is_new') }} AS new,
    {{ total('is_new AND cause IS NOT NULL AND discarded_at >= ' ~ counted_from) }} AS of_day,
    min(if(is_new, discarded_at, NULL)) AS wall
FROM {{ ref('discards') }}
GROUP BY host, began
ORDER BY host, began

-- check discarded if any('discards')
-- says host {host} {reason}: {amount} discarded, from {message} on
-- Finds, as information, each absence with new discards: a loss that the limits allow. A night also reports the days
-- that were skipped.
-- Example: bob stays away beyond `away-max` while three messages wait for him.
SELECT 'info' AS severity, client, min(station) AS station, min(message) AS message,
    min(discarded_at) AS wall, {{ total() }} AS count,
    concat({{ total() }}, if({{ total() }} = 1, ' waiting message', ' waiting messages')) AS amount,
    CASE min(cause) {% for cause, words in discard_causes.items() %}WHEN '{{ cause }}' THEN '{{ words }}' {% endfor %}END
        AS reason
FROM {{ ref('discards') }}
WHERE is_new AND cause IS NOT NULL AND discarded_at >= {{ [counted_from, unaudited_from] | min }}
GROUP BY client, began
