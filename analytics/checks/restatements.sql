-- Compares each restatement with what the logs and the carried state show. The audit keeps relying on the logs,
-- so a station cannot hide a loss with a false restatement.

-- check restatement_differs if restatements
-- says the restatement of station {station} {difference}
-- Finds a restatement that contradicts the logs and the carried state. It omits a host or a subscription, has an
-- incarnation, session, expiry or departure that no log shows, or has a host further on than the host has acknowledged.
--
-- Another station may have logged the cause of a difference, so differences just before midnight are left to the next
-- day's restatement. A difference in a host's replicated state is certain only if every gap in the logs had been
-- repaired by then. A run over all logs has no gap for a log that merely ends early. It notices such a log by the
-- entries that are missing at their origin.
-- Example: bob has acknowledged position 4 of his session at station 1, which restates that session at position 6.
WITH compared AS (SELECT * FROM {{ ref('restatements') }} WHERE wall >= {{ since }} AND wall < {{ margin_start }}),
hosts AS (
    SELECT h.*, c.client
    FROM {{ ref('restated_hosts') }} h
    LEFT JOIN {{ ref('clients') }} c ON c.host = h.host AND c.incarnation = h.incarnation),
-- A host that only lost stations have seen may have vanished with them. One whose revocation is logged may have been
-- forgotten (`forget-after`); no message is pending for it. A new host's ENROL entry may still wait for its second
-- copy. If a host's enrolment is in a gap, its first incarnation may be too. Such a host is `below_window`. If
-- its enrolment was lost with its station, the others learn of it only with its first session there.
histories AS (
    SELECT l.host, if(bool_or(m.what = {{ ENROLLED }}) OR min(x.id) > 0, 0, min(i.first_wall)) AS known_from,
        max_by(l.client, l.turn) AS client, min(x.id) AS enrolment, max(m.what) AS what,
        bool_or(NOT {{ among('l.first_session % ' ~ SLOT_LIMIT, lost) }}) AS has_survived,
        bool_or(x.id IS NOT NULL OR l.first_session IS NOT NULL OR m.wall < {{ since - grace }}) AS is_replicated,
        min(if(m.what = {{ ENROLLED }}, {{ item('m.base', 'shiftright(l.host, 32)') }}, NULL)) AS enrolled_after
    FROM {{ ref('client_starts') }} l JOIN {{ ref('incarnations') }} i ON i.client = l.client
    LEFT JOIN {{ ref('member_events') }} m ON m.host = l.host
    LEFT JOIN (
        SELECT c.host, x.id FROM {{ ref('entries') }} x JOIN {{ ref('clients') }} c ON c.client = x.client
        WHERE x.kind = {{ Kind.ENROL }}) x ON x.host = l.host
    GROUP BY l.host),
differences AS (
    SELECT r.station, r.wall, k.client, CAST(NULL AS BIGINT) AS message, CAST(NULL AS BIGINT) AS known_at,
        CASE
            WHEN h.host IS NULL THEN 'omits %'
            WHEN h.client IS NULL AND h.incarnation <> 0 THEN 'has an incarnation of % that no log shows'
            ELSE 'says that % has expired or left, which no log shows'
        END AS text
    FROM histories k CROSS JOIN compared r
    LEFT JOIN hosts h ON h.host = k.host AND h.station = r.station AND h.first_event = r.first_event
    WHERE if(h.host IS NULL,
        coalesce({{ n_of('k.enrolment') }}, k.enrolled_after + 1, 0)
                <= {{ pick('r.delivered', 'shiftright(k.host, 32)') }}
            AND k.is_replicated AND coalesce(k.what, 0) <> {{ LEFT }}
            AND ((k.has_survived AND k.known_from <= r.wall) OR NOT {{ among('shiftright(k.host, 32)', lost) }}),
        (h.client IS NULL AND h.incarnation <> 0 {{ 'AND k.what IS NOT NULL' if any('doubts') }})
            OR h.what > coalesce(k.what, 0))
    UNION ALL
    SELECT x.station, x.wall, c.client, NULL, s.wall, concat('has % at position ', x.cursor, ' of session ', x.epoch,
        if(x.epoch > s.epoch, ', which no log shows', concat(', which it has acknowledged up to ', s.reported)))
    FROM {{ ref('restated_session_events') }} x
    JOIN {{ ref('clients') }} c ON c.host = x.host AND c.incarnation = x.incarnation
    JOIN (SELECT *, max(session) OVER (PARTITION BY client) AS newest FROM {{ ref('logged_sessions') }}) s
        ON s.client = c.client
    WHERE (x.epoch = s.epoch AND x.station = s.station AND x.cursor > greatest(s.reported, 0))
        OR (x.epoch > s.epoch AND s.session = s.newest)
    {% if any('pending') %}
    UNION ALL
    -- Until a host's first session, its messages are pending for incarnation 0, even if a device has taken its name.
    SELECT h.station, min(h.wall), p.client, min(p.message), min(p.hlc),
        'has % past a message that it has not acknowledged'
    FROM hosts h
    JOIN {{ ref('clients') }} c
        ON c.host = h.host AND (c.incarnation = h.incarnation OR (c.incarnation = 0 AND h.epoch = 0))
    JOIN {{ ref('pending') }} p ON p.client = c.client
    ANTI JOIN {{ ref('member_events') }} m ON m.host = h.host AND m.what = {{ EXPIRED }}
        AND {{ n_of('p.message') }} <= {{ item('m.base', slot_of('p.message')) }}
    WHERE h.wall >= {{ since }} AND {{ n_of('p.message') }} <= {{ item('h.passed', slot_of('p.message')) }}
    GROUP BY h.station, p.client
    {% endif %}
    {% if any('changes') %}
    UNION ALL
    -- The host's last change on a topic is a SUB. Its end is logged only with the host's next session if it is away.
    SELECT h.station, h.wall, h.client, c.change, NULL, 'omits a subscription of %'
    FROM hosts h
    JOIN (
        SELECT *, lead(number) OVER (PARTITION BY client, topic ORDER BY turn) AS next_number
        FROM {{ ref('changes') }}) c
        ON c.client = h.client AND c.is_sub AND coalesce(c.next_number > h.number, true)
    {% if any('subscription_ends') %}
    ANTI JOIN {{ ref('subscription_ends') }} e ON e.client = c.client AND e.topic = c.topic AND e.change = c.change
    {% endif %}
    ANTI JOIN {{ ref('restated_sub_events') }} x
        ON x.station = h.station AND x.host = h.host AND x.position = h.position AND x.topic = c.topic
    WHERE {{ n_of('c.change') }} <= {{ pick('h.delivered', slot_of('c.change')) }}
        AND h.what = {{ ENROLLED }} AND h.wiped <= h.epoch
    {% endif %}
    {% if any('restated_sub_events') %}
    UNION ALL
    -- The reverse. A station that knows of a later session has also learned of every end before that session. The state
    -- has no subscription that ended before the oldest carried session, even if the night reads older ones again.
    SELECT h.station, h.wall, h.client, {{ id('x.slot', 'x.n') }}, NULL, 'has a subscription of % that no log shows'
    FROM hosts h
    JOIN {{ ref('restated_sub_events') }} x ON x.station = h.station AND x.host = h.host AND x.position = h.position
    LEFT JOIN (
        SELECT host, incarnation, coalesce(min(if(seg = 0, epoch, NULL)), min(epoch)) AS epoch
        FROM {{ ref('session_events') }} GROUP BY host, incarnation) oldest
        ON oldest.host = h.host AND oldest.incarnation = h.incarnation
    {% if any('changes') %}
    ANTI JOIN (
        SELECT c.client, c.topic, c.number, c.next_number,
            {{ 'e.final_epoch + if(e.final_cursor = ' ~ BEFORE ~ ', 0, 1)' if any('subscription_ends') else NEVER }}
                AS ended_before
        FROM (
            SELECT *, lead(number) OVER (PARTITION BY client, topic ORDER BY turn) AS next_number
            FROM {{ ref('changes') }}) c
        {% if any('subscription_ends') %}
        LEFT JOIN {{ ref('subscription_ends') }} e ON e.client = c.client AND e.topic = c.topic AND e.change = c.change
        {% endif %}
        WHERE c.is_sub) k
        ON k.client = h.client AND k.topic = x.topic AND coalesce(k.next_number > h.number, true)
        AND coalesce(h.epoch < k.ended_before, true)
    {% endif %}
    WHERE x.ended = 0 AND h.client IS NOT NULL AND h.what = {{ ENROLLED }} AND h.epoch >= coalesce(oldest.epoch, 0)
    {% endif %}
    UNION ALL
    -- A gap of the day at the host's enrolling station explains this, and has its own findings.
    SELECT h.station, h.wall, NULL, NULL, NULL,
        concat('has host ', coalesce(n.name, concat('#', h.host)), ', whose enrolment no log shows')
    FROM hosts h ANTI JOIN histories k ON k.host = h.host
    ANTI JOIN {{ ref('member_events') }} m ON m.host = h.host
    LEFT JOIN {{ ref('host_events') }} n ON n.host = h.host AND n.file = h.file
    WHERE h.what = {{ ENROLLED }} AND NOT {{ among('shiftright(h.host, 32)', gaps_of_day) }})
SELECT d.station, d.client, d.message, min(d.wall) AS wall,
    if(d.client IS NULL, d.text, replace(d.text, '%', concat('host ', c.name))) AS difference
    , CASE
        WHEN bool_or((d.known_at IS NULL OR d.message IS NOT NULL) AND short_log.station IS NOT NULL) THEN 'undecided'
    {% if any('doubts') %}
        WHEN bool_or(d.known_at IS NULL AND d.wall <= g.repaired) THEN '{{ 'undecided' if gaps_of_day else 'earlier' }}'
        WHEN d.message IS NULL THEN {{ severity_of('min(d.known_at)', 'd.station') }}
        ELSE {{ severity_of('min(d.known_at)', *gap_ends) }}
    {% else %}
        ELSE 'violation'
    {% endif %}
    END AS severity
FROM differences d LEFT JOIN {{ ref('clients') }} c ON c.client = d.client
LEFT JOIN {{ ref('short_logs') }} short_log
    ON short_log.station <> d.station AND short_log.wall <= d.wall + {{ margin }}
{% if any('doubts') %}
CROSS JOIN (SELECT max(coalesce(nullif(restated_at, 0), {{ NEVER }})) AS repaired FROM {{ ref('log_gaps') }}) g
{% endif %}
WHERE d.wall >= {{ since }} AND d.wall < {{ margin_start }}
GROUP BY d.station, d.client, d.message, d.text, c.name
