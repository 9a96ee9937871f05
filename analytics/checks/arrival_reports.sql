-- Checks that every report of a delivery is true, and that each request gets a report (see derived/requests.sql).

-- view delivered_marks if any('reported_events')
-- One row for each request that a report calls delivered, with its sender's `client` if that is known. A report from
-- just before midnight is left to the next night, because another station may log the delivery after its own midnight.
SELECT o.*, c.client, c.settled_number
FROM {{ ref('reported_outcomes') }} o
LEFT JOIN {{ ref('clients') }} c ON c.host = o.host AND c.incarnation = o.incarnation
WHERE o.outcome = {{ DELIVERED }} AND o.wall < {{ margin_start }}

-- check report_false if any('reported_events') and any('requests')
-- says station {station} reported {message} as delivered in {other}, but host {recipient} {reason}
-- Finds a report of a delivery that the recipient had not acknowledged by then, or had acknowledged only after the
-- message's expiry. A report is not checked if a gap that began before it may hide the acknowledgement.
-- Example: bob expires while ada's m waits for him. His token covers m after his return, so station 2 reports m as
-- delivered.
SELECT m.client, m.station, r.message, m.report AS other, m.wall,
    coalesce(c.name, concat('#', r.recipient)) AS recipient,
    CASE
        WHEN r.acked_at <= m.wall + {{ margin }} THEN 'acknowledged it only after its expiry'
        WHEN r.skipped_at <= m.wall + {{ margin }} THEN 'went past it without receiving it'
        ELSE 'had not acknowledged it'
    END AS reason
FROM {{ ref('delivered_marks') }} m
JOIN {{ ref('requests') }} r ON r.host = m.host AND r.incarnation = m.incarnation AND r.number = m.number
LEFT JOIN (SELECT host, min(name) AS name FROM {{ ref('clients') }} GROUP BY host) c ON c.host = r.recipient
WHERE NOT (r.is_timely AND r.acked_at <= m.wall + {{ margin }})
    AND coalesce(r.hidden_from, {{ NEVER }}) > m.wall + {{ margin }}

-- check report_false if any('reported_events')
-- says station {station} reported number {number} of {sender} as delivered in {other}, but no such message has asked for a report
-- Finds a report of a delivery for a message that does not exist, or that has not asked. A station logs a request
-- before it can report on it, so only its own log must be complete. A settled request that is no longer carried is not
-- checked.
-- Example: ada has sent three messages, and station 1 reports her number 7 as delivered.
SELECT m.client, m.station, m.report AS other, min(m.wall) AS wall, min(m.number) AS number, count(*) AS count,
    concat('host ', coalesce(min(c.name), concat('#', m.host))) AS sender
FROM {{ ref('delivered_marks') }} m
LEFT JOIN {{ ref('clients') }} c ON c.client = m.client
ANTI JOIN {{ ref('request_entries') }} r ON r.host = m.host AND r.incarnation = m.incarnation AND r.number = m.number
{% if any('unlogged_repeats') %}
ANTI JOIN {{ ref('entries') }} x ON x.client = m.client AND x.number = m.number AND x.repeats_settled
{% endif %}
WHERE m.number > coalesce(m.settled_number, -1) AND NOT {{ among('m.station', gap_ends.keys() | list + lost | list) }}
GROUP BY m.client, m.host, m.station, m.report

-- check report_missing if any('overdue_requests')
-- says no station has reported the outcome of {message}, although host {recipient} has {fate}
-- Finds a request without a report, although its recipient has acknowledged it, has expired or has left. None is owed
-- for a message with a lifetime or a refusal, or to a sender that has left.
-- Example: bob acknowledges ada's m on Monday. On Tuesday the stations restate him as past m, and none has reported it.
SELECT s.client, r.message, coalesce(r.acked_at, r.due_at) AS wall,
    coalesce(c.name, concat('#', r.recipient)) AS recipient,
    if(r.acked_at IS NULL, 'expired, left or gone past it', 'acknowledged it') AS fate
FROM {{ ref('overdue_requests') }} r
JOIN {{ ref('clients') }} s ON s.host = r.host AND s.incarnation = r.incarnation
LEFT JOIN (SELECT host, min(name) AS name FROM {{ ref('clients') }} GROUP BY host) c ON c.host = r.recipient
