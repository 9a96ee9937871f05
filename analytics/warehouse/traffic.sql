-- The warehouse's messages, deliveries and discards, with the columns of schemas.py. They are the rows that the report
-- counts, so a night has only those of its own day. Times are microseconds, which the writer stores as timestamps.
--
-- `labels` has the names of topics and hosts by their numbers, which never coincide, and of stations by minus their
-- slot. A topic family has its prefix there. What has no name is written as # and its number.

-- view labelled_entries
-- One row for each log entry, or for each message of a pack, with names in place of numbers. The logs have only the size
-- of a whole pack, so its messages get equal shares, which add up to it.
SELECT x.id, x.behind, concat({{ slot_of('x.message') }}, ':', {{ own_n('x.message') }}) AS message,
    CASE x.kind {% for kind in DELIVERED_KINDS | sort %}WHEN {{ kind }} THEN '{{ kind.name | lower }}' {% endfor %}END
        AS kind,
    coalesce(origin_label.name, concat('#', x.slot)) AS origin, sender_client.name AS sender,
    if(x.is_sent, x.number - x.behind, NULL) AS number,
    CASE
        WHEN x.kind < {{ Kind.TOPIC }} OR x.kind = {{ Kind.REPORT }} THEN NULL
        WHEN topic_label.name IS NULL THEN concat('#', x.addressee)
        WHEN x.addressee < {{ FAMILIES_FROM }} THEN topic_label.name
        WHEN x.addressee % {{ FAMILIES_FROM }} = 0 THEN concat(topic_label.name, '*')
        ELSE concat(topic_label.name, coalesce(host_label.name, concat('#', x.addressee % {{ FAMILIES_FROM }})))
    END AS topic,
    CAST(floor((x.size + x.behind) / x.message_count) AS BIGINT) AS size,
    if(x.scope = {{ TO_HOST }}, coalesce(host_label.name, concat('#', x.addressee)), NULL) AS recipient,
    x.sent_at, if(x.is_sent,
        concat(sender_client.name, '/', sender_client.incarnation & {{ INCARNATION_MASK }}, '/', x.number - x.behind),
        NULL) AS key
FROM {{ unpacked(ref('all_entries')) }} x
LEFT JOIN {{ ref('clients') }} sender_client ON sender_client.client = x.client
LEFT JOIN {{ ref('labels') }} origin_label ON origin_label.id = -x.slot
LEFT JOIN {{ ref('labels') }} topic_label ON topic_label.id = coalesce({{ wildcard_of('x.addressee') }}, x.addressee)
LEFT JOIN {{ ref('labels') }} host_label ON host_label.id = x.addressee % {{ FAMILIES_FROM }}

-- query warehouse_sizes
-- One row in all, with the number of rows in each table of the warehouse.
SELECT (SELECT {{ total() }} FROM {{ ref('counted_messages') }}) AS messages,
    (SELECT {{ total() }} FROM {{ ref('counted_claims') }}) AS deliveries

-- query warehouse_messages if any('order_events')
-- One row for each message that is new in this night.
SELECT x.message, x.kind, x.origin, x.sender, x.number, x.topic, x.size, x.recipient, x.sent_at,
    {{ 'y.expires' if any('deadlines') else 'CAST(NULL AS BIGINT)' }} AS expires_at{{ ', x.key' if 'key' not in omitted }}
FROM {{ ref('labelled_entries') }} x
{% if any('deadlines') %}LEFT JOIN {{ ref('deadlines') }} y ON y.id = x.id{% endif %}
SEMI JOIN {{ ref('counted_messages') }} m ON m.message = x.id

-- query warehouse_deliveries if any('session_events')
-- One row for each message and recipient that acknowledged it during the day.
SELECT x.message, x.kind, x.origin, x.sender, x.number, x.topic, x.size, c.name AS recipient,
    coalesce(station_label.name, concat('#', d.station)) AS station, d.sent_at,
    if(d.is_expired, NULL, d.wall) AS delivered_at, if(d.is_expired, NULL, d.wall - d.sent_at) AS latency_us,
    d.is_expired AS expired
    {% if 'offline_us' not in omitted %}, if(d.is_expired, NULL, d.offline) AS offline_us{% endif %}
FROM {{ ref('counted_claims') }} d
JOIN {{ ref('labelled_entries') }} x ON x.id = d.id AND x.behind >= d.later AND x.behind < d.later + d.message_count
JOIN {{ ref('clients') }} c ON c.client = d.client
LEFT JOIN {{ ref('labels') }} station_label ON station_label.id = -d.station

-- query warehouse_discards if any('discards')
-- One row for each message and recipient for which it was discarded during the day.
SELECT x.message, x.kind, x.origin, x.sender, x.number, x.topic, x.size, c.name AS recipient, x.sent_at, d.discarded_at,
    d.cause{{ ', x.key' if 'key' not in omitted }}
FROM {{ ref('discards') }} d
JOIN {{ ref('labelled_entries') }} x ON x.id = d.message
JOIN {{ ref('clients') }} c ON c.client = d.client
WHERE d.is_new AND d.cause IS NOT NULL AND d.discarded_at >= {{ counted_from }}
