-- The events of the day whose cause no log shows (see `describe_evidence` in summary.py).

-- query restarted_clients if any('client_starts', 'turn > 1 OR has_rejoined') or any('lost_events')
-- One row for each incarnation that replaced an earlier one during the day. A journal shows that before the new one has
-- a session.
SELECT l.client FROM {{ ref('client_starts') }} l JOIN {{ ref('logged_sessions') }} s ON s.session = l.first_session
WHERE (l.turn > 1 OR l.has_rejoined) AND s.wall >= {{ since }}
{% if any('lost_events') %}
UNION
SELECT c.client
FROM {{ ref('lost_events') }} x JOIN {{ ref('files') }} f ON f.file = x.file
JOIN {{ ref('clients') }} c ON c.client = f.client
SEMI JOIN {{ ref('clients') }} earlier ON earlier.host = c.host AND earlier.incarnation NOT IN (0, c.incarnation)
WHERE x.wall >= {{ since }}
{% endif %}

-- query gaps_after_loss if lost and any('gap_notices')
-- One row in all, with the number of gap notices that only the loss of a station explains.
SELECT count(*) AS count FROM {{ ref('gap_notices') }} WHERE reason = 'a station was lost' AND wall >= {{ since }}
