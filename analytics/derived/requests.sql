-- Requests: the direct messages that ask for an arrival report, and what has become of them (see model/requests.py).
--
-- A request is identified by its sender's `host`, `incarnation` and `number`, as in a report. It has several entries if
-- it was resent. Every step is skipped unless the logs or the carried state have a request.

-- view reported_outcomes if any('reported_events')
-- One row for each request that a `reported` event names. `station` wrote the REPORT entry `report` at the time `wall`.
SELECT station, wall, {{ id('slot', 'n') }} AS report, host, incarnation, outcome, explode(numbers) AS number
FROM {{ ref('reported_events') }}

-- table request_entries if any('asked_events') or any('carried_requests')
-- One row for each entry of a request that is unsettled or carried, with what earlier nights have found out about it.
SELECT id, host, incarnation, number, min(recipient) AS recipient, min(sent_at) AS sent_at, max(expires) AS expires,
    {% for time in REQUEST_TIMES %}min({{ time }}) AS {{ time }}{{ ', ' if not loop.last }}{% endfor %}
FROM (
    SELECT x.id, c.host, c.incarnation, x.number, x.addressee AS recipient, x.sent_at,
        {{ 'd.expires' if any('deadlines') else 'CAST(NULL AS BIGINT)' }} AS expires
        {% for time in REQUEST_TIMES %}, CAST(NULL AS BIGINT) AS {{ time }}{% endfor %}
    FROM {{ ref('entries') }} x
    SEMI JOIN {{ ref('asked_events') }} a ON {{ id('a.slot', 'a.n') }} = x.id
    JOIN {{ ref('clients') }} c ON c.client = x.client
    {% if any('deadlines') %}LEFT JOIN {{ ref('deadlines') }} d ON d.id = x.id{% endif %}
    WHERE x.kind = {{ Kind.MAIL }} AND NOT x.repeats_settled
    {% if any('carried_requests') %}UNION ALL SELECT * FROM {{ ref('carried_requests') }}{% endif %})
GROUP BY id, host, incarnation, number

-- table request_acks if any('request_entries')
-- One row for each entry of a request that some device of its recipient has acknowledged, with the first time that a
-- log shows for that. A delivery does not count if the station left the message out, or if the agent skipped it.
--
-- If a host reconnects while its application holds a message, no event shows when it acknowledges that message. The
-- start of the next session then stands for that time.
SELECT d.id, min(if(d.reported, d.wall, least(d.wall, s.wall))) AS acked_at
FROM {{ ref('claims') }} d
JOIN {{ ref('request_entries') }} r ON r.id = d.id
JOIN {{ ref('clients') }} c ON c.client = d.client AND c.host = r.recipient
LEFT JOIN (
    SELECT client, previous_epoch, min(wall) AS wall FROM {{ ref('logged_sessions') }} GROUP BY ALL) s
    ON s.client = d.client AND s.previous_epoch = d.epoch
{% if any('unsent_claims') %}
ANTI JOIN {{ ref('unsent_claims') }} u ON u.client = d.client AND u.place = d.place
{% endif %}
{% if any('body_lost_events') %}
ANTI JOIN {{ ref('body_lost_events') }} b ON b.station = d.station AND {{ id('b.slot', 'b.n') }} = d.id
{% endif %}
{% if any('expired_skips') %}
ANTI JOIN {{ ref('expired_skips') }} k ON k.client = d.client AND k.message = d.message
{% endif %}
WHERE d.acked
GROUP BY d.id

-- table unacked_requests if any('request_entries')
-- One row for each entry of a request for which no night has found an acknowledgement. `skipped_at` is the start of the
-- first session whose base covers it all the same. From then on, the recipient's vectors prove nothing about it.
SELECT r.id, r.recipient, least(min(r.skipped_at), min(s.wall)) AS skipped_at
FROM {{ ref('request_entries') }} r
ANTI JOIN {{ ref('request_acks') }} a ON a.id = r.id
LEFT JOIN (SELECT host, base, wall FROM {{ ref('logged_sessions') }} WHERE seen OR gap) s
    ON s.host = r.recipient AND {{ n_of('r.id') }} <= {{ item('s.base', slot_of('r.id')) }}
WHERE r.acked_at IS NULL
GROUP BY r.id, r.recipient

-- view request_evidence
-- One row for each entry of a request and each source of evidence about it. A row has null for the other times.
{% macro evidence(entry) -%}
    SELECT {{ entry }} AS id
    {%- for time in REQUEST_TIMES %}, CAST({{ kwargs.get(time, 'NULL') }} AS BIGINT) AS {{ time }}{% endfor %}
{%- endmacro %}
SELECT id, {{ REQUEST_TIMES | join(', ') }} FROM {{ ref('request_entries') }}
UNION ALL
{{ evidence('id', acked_at='acked_at') }} FROM {{ ref('request_acks') }}
UNION ALL
{{ evidence('id', skipped_at='skipped_at') }} FROM {{ ref('unacked_requests') }}
{% if any('carried_requests') and any('resumptions') %}
UNION ALL
-- No backlog is carried for an expired host, so only the token with which it returns shows its last acknowledgement.
{{ evidence('r.id', acked_at='t.wall') }}
FROM {{ ref('unacked_requests') }} r
ANTI JOIN {{ ref('known_entries') }} x ON x.id = r.id
JOIN {{ ref('clients') }} c ON c.host = r.recipient
JOIN {{ ref('resumptions') }} t ON t.client = c.client
WHERE {{ n_of('r.id') }} <= {{ item('t.acked', slot_of('r.id')) }} AND t.wall <= coalesce(r.skipped_at, {{ NEVER }})
{% endif %}
{% if restatements %}
UNION ALL
-- An `ack` event makes no report due. If the station is killed just after it, the report waits for the host's next
-- session. A restated floor shows that the acknowledgement was published, and a restated expiry that it took effect.
{{ evidence('r.id', due_at='h.wall') }}
FROM {{ ref('request_entries') }} r JOIN {{ ref('restated_hosts') }} h ON h.host = r.recipient
WHERE {{ n_of('r.id') }}
    <= if(h.what = {{ EXPIRED }}, {{ pick('h.delivered', slot_of('r.id')) }}, {{ item('h.passed', slot_of('r.id')) }})
{% endif %}
{% if any('member_events', 'what = ' ~ LEFT) %}
UNION ALL
{{ evidence('r.id', due_at='greatest(m.wall, r.sent_at)') }}
FROM {{ ref('request_entries') }} r JOIN {{ ref('member_events') }} m ON m.host = r.recipient AND m.what = {{ LEFT }}
UNION ALL
{{ evidence('r.id', closed_at='greatest(m.wall, r.sent_at)') }}
FROM {{ ref('request_entries') }} r JOIN {{ ref('member_events') }} m ON m.host = r.host AND m.what = {{ LEFT }}
{% endif %}
{% if any('aliases', 'is_contested') %}
UNION ALL
{{ evidence('r.id', closed_at='r.sent_at') }}
FROM {{ ref('request_entries') }} r SEMI JOIN {{ ref('aliases') }} a ON a.id = r.id AND a.is_contested
{% endif %}
{% if any('doubts') %}
UNION ALL
-- Only the station that writes a report logs it, and a failover leaves no trace elsewhere, so every gap counts. A
-- session that is adopted from a restatement has no deliveries before it.
{{ evidence('r.id', hidden_from='g.gap_start') }}
FROM {{ ref('request_entries') }} r
JOIN {{ ref('log_gaps') }} g ON r.sent_at <= greatest(g.horizon, g.restated_at + {{ margin }})
{% endif %}
{% if any('undelivered') %}
UNION ALL
{{ evidence('x.id', hidden_from='0') }}
FROM {{ ref('known_entries') }} x
SEMI JOIN {{ ref('undelivered') }} u ON u.message = x.message AND u.outcome = 'unverified'
WHERE x.kind = {{ Kind.MAIL }}
{% endif %}
{% if any('host_doubts') %}
UNION ALL
{{ evidence('r.id', hidden_from='0') }}
FROM {{ ref('request_entries') }} r
JOIN {{ ref('clients') }} c ON c.host = r.recipient
SEMI JOIN {{ ref('host_doubts') }} d ON d.client = c.client AND (d.cause = 'origin_log_missing'
    OR (d.affects_day AND d.cause IN ('session_unknown', 'below_window', 'forgotten_host')))
{% endif %}

-- table requests if any('request_entries')
-- One row for each request, with the times that model/requests.py describes. `message` is the lowest id of its entries.
-- It `is_timely` if it was acknowledged before its expiry.
--
-- An expiry of the recipient makes no report due for a message that it must still receive after its return. Nobody owes
-- a report for a request that was lost with its station.
SELECT r.host, r.incarnation, r.number, min(r.id) AS message, min(r.recipient) AS recipient, min(r.sent_at) AS sent_at,
    max(r.expires) AS expires, min(e.acked_at) AS acked_at, min(e.skipped_at) AS skipped_at,
    {{ 'if(count(p.message) > 0, NULL, min(e.due_at))' if any('undelivered') else 'min(e.due_at)' }} AS due_at,
    least(min(e.closed_at), max(r.expires),
        if(bool_or({{ n_of('r.id') }} <= {{ lookup(slot_of('r.id'), cuts, NEVER) }}), NULL, min(r.sent_at)))
        AS closed_at,
    min(e.hidden_from) AS hidden_from,
    coalesce(min(e.acked_at) < coalesce(max(r.expires), {{ NEVER }}), false) AS is_timely
FROM {{ ref('request_entries') }} r JOIN {{ ref('request_evidence') }} e ON e.id = r.id
{% if any('undelivered') %}
LEFT JOIN (SELECT DISTINCT message FROM {{ ref('pending') }}) p ON p.message = r.id
{% endif %}
GROUP BY r.host, r.incarnation, r.number

-- view surviving_reports if any('reported_events')
-- One row for each row of `reported_outcomes` whose entry was not lost with its station.
SELECT * FROM {{ ref('reported_outcomes') }} WHERE {{ n_of('report') }} <= {{ lookup(slot_of('report'), cuts, NEVER) }}

-- table overdue_requests if any('requests', 'due_at IS NOT NULL AND closed_at IS NULL AND hidden_from IS NULL')
-- One row for each request whose report is due, but is in no log. All logs must continue for the time `grace` after its
-- fate was decided, because a station that cannot write delays its reports.
SELECT r.*
FROM {{ ref('requests') }} r
{% if any('reported_events') %}
ANTI JOIN {{ ref('surviving_reports') }} o ON o.host = r.host AND o.incarnation = r.incarnation AND o.number = r.number
{% endif %}
WHERE r.due_at IS NOT NULL AND r.closed_at IS NULL AND r.hidden_from IS NULL
    {% for slot in slots if slot not in ended and slot not in retired %}
    AND greatest(r.due_at + {{ margin }}, least(r.acked_at, r.due_at) + {{ grace }}) <= {{ reach.get(slot, 0) }}
    {% endfor %}
