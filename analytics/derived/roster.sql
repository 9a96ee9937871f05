-- The stations and hosts that the events mention. roster.py numbers them.

-- query logged_slots
SELECT DISTINCT station AS slot, slot AS other FROM {{ ref('order_events') }}
{% for event in ('session', 'member') if any(event ~ '_events') %}
UNION SELECT station, station FROM {{ ref(event ~ '_events') }}
{% endfor %}
{% for event in ('closed', 'subscribed') if any(event ~ '_events') %}
UNION SELECT station, slot FROM {{ ref(event ~ '_events') }}
{% endfor %}

-- query logged_clients
SELECT DISTINCT host, incarnation FROM {{ ref('order_events') }} WHERE host <> 0
{% for event in ('session', 'ack', 'member', 'handoff', 'ended', 'subscribed', 'live', 'resumed')
    if any(event ~ '_events') %}
UNION SELECT host, incarnation FROM {{ ref(event ~ '_events') }}
{% endfor %}
{% if any('carried_entries') %}UNION SELECT host, incarnation
FROM {{ ref('carried_entries') }} WHERE host <> 0{% endif %}

-- query logged_names if any('host_events')
-- The last name of each host.
SELECT host, name
FROM (SELECT *, row_number() OVER (PARTITION BY host ORDER BY seg > 0 DESC, station DESC, seg DESC, off DESC, name)
    AS turn
      FROM {{ ref('host_events') }})
WHERE turn = 1

-- query logged_closures if any('closed_events')
SELECT station, slot, heir, cut, wall, seg = 0 AS precedes_logs
FROM {{ ref('closed_events') }} ORDER BY slot, station, wall, heir
