-- What the next night needs. settling.py first finds the cut, then sets `settled` (slot -> first unsettled n).
--
-- A query `carried_EVENT` has `station`, `wall` and the columns of that event, with `client` for host and incarnation.

-- query lower_cut
-- The lowest clock below `cut` that cannot be settled: that of an entry which a station has not ordered, or of a pending
-- message whose other entries are not below the cut.
SELECT min(hlc) AS hlc
FROM (
    SELECT hlc FROM unordered
    {% if any('aliases') and any('pending') %}
    UNION ALL
    SELECT min(hlc) FROM entries SEMI JOIN pending USING (message) WHERE is_resent AND NOT repeats_settled
    GROUP BY message HAVING max(hlc) >= {{ cut }}
    {% endif %})
WHERE hlc < {{ cut }}

-- query first_unsettled
SELECT slot, coalesce(min(if(hlc >= {{ cut }}, n, NULL)), max(n) + 1) AS n FROM entries GROUP BY slot

-- query unsettled_files
SELECT DISTINCT file FROM order_events WHERE n >= {{ lookup('slot', settled, 0) }}

-- query settled_stamps
SELECT {{ slot_of('id') }} AS slot, {{ each('t#') }}
FROM stamps SEMI JOIN entries USING (id)
WHERE {{ n_of('id') }} = {{ lookup(slot_of('id'), settled, 0) }} - 1

-- query settled_numbers
SELECT client, max(number) AS number
FROM entries WHERE is_sent AND is_within_cut AND n < {{ lookup('slot', settled, 0) }}
GROUP BY client

-- query settled_marks
-- A base may cover a resent message by another of its entries.
SELECT client, {{ slot_of('id') }} AS slot, max({{ n_of('id') }}) AS n, max(e) AS e
FROM claims {% if any('aliases') %}ANTI JOIN aliases USING (id){% endif %}
WHERE reported AND message IS NOT NULL AND {{ n_of('id') }} < {{ lookup(slot_of('id'), settled, 0) }}
GROUP BY client, {{ slot_of('id') }}

-- view settled_pending
SELECT p.client, x.id, x.message FROM pending p JOIN known_entries x ON x.message = p.message
WHERE x.n < {{ lookup('x.slot', settled, 0) }} AND NOT x.repeats_settled

-- table next_backlog if any('pending')
-- A host may have acknowledged its messages in a log that is no longer awaited, so nothing is carried for it.
SELECT * FROM settled_pending {% if any('exposed_clients') %}ANTI JOIN exposed_clients USING (client){% endif %}

-- query left_behind if any('pending') and any('exposed_clients')
SELECT DISTINCT client FROM settled_pending SEMI JOIN exposed_clients USING (client)

-- query next_owed
SELECT c.host, c.incarnation, b.id FROM next_backlog b JOIN clients c ON c.client = b.client ORDER BY b.client, b.id

-- query next_entries
SELECT f.has_origin, f.id, f.wall, {% for fact in FACTS %}f.{{ fact }}, {% endfor %}
    {{ 'x.expires' if any('deadlines') else 'CAST(NULL AS BIGINT)' }} AS expires, {{ each('f.p#, f.w#, t.t#') }}
FROM facts f SEMI JOIN next_backlog b ON b.id = f.id JOIN known_stamps t ON t.id = f.id
{% if any('deadlines') %}LEFT JOIN deadlines x ON x.id = f.id{% endif %}
ORDER BY f.id

-- query active_clients
SELECT DISTINCT client FROM acks WHERE wall >= {{ since }}

-- table kept_sessions
-- A session is kept unless the base of the next one that the host saw covers only settled entries outside its backlog.
-- A base that is too high is the evidence for `base_unearned`, so it keeps its own session and all later ones for a while.
WITH marked AS (
    SELECT *, {{ each(item('base', '#') ~ ' >= greatest(1, least(o#, ' ~ lookup('#', settled, 0) ~ '))', ' OR ') }}
        AS covers_unsettled
    FROM logged_sessions
    LEFT JOIN (
        SELECT client, {{ each('min(if(' ~ slot_of('id') ~ ' = #, ' ~ n_of('id') ~ ', NULL)) AS o#') }}
        FROM next_backlog GROUP BY client) oldest USING (client)),
linked AS (
    SELECT *, min(if(seen, session, NULL)) OVER later AS next_seen,
        min(if(seen AND covers_unsettled, session, NULL)) OVER later AS next_unsettled
    FROM marked
    WINDOW later AS (PARTITION BY client ORDER BY session DESC ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING))
SELECT session, client, e, station, opening, le, c, gap, base, spool, wall
FROM (
    SELECT *, min(if(covers_unsettled AND seen AND wall >= {{ until - patience }} AND NOT is_needed, session, NULL))
        OVER (PARTITION BY client) AS first_suspect
    FROM (SELECT *, next_seen IS NULL OR coalesce(next_seen = next_unsettled, false) AS is_needed FROM linked))
WHERE is_needed OR session >= first_suspect

-- view dropped_sessions
SELECT DISTINCT client, e FROM logged_sessions ANTI JOIN kept_sessions USING (client, e)

-- query carried_session
SELECT s.station, s.wall, s.client, s.e, s.opening, if(d.e IS NULL, s.le, 0) AS le, if(d.e IS NULL, s.c, 0) AS c,
    if(s.gap, 1, 0) AS gap, s.base, s.spool
FROM kept_sessions s LEFT JOIN dropped_sessions d ON d.client = s.client AND d.e = s.le
ORDER BY s.session

-- query carried_resumed if any('resumptions')
SELECT station, wall, client, e, if(alone, 1, 0) AS alone, acked
FROM resumptions SEMI JOIN kept_sessions USING (client, e)
ORDER BY client, e, station

-- query carried_token if any('token_events')
SELECT station, wall, client, e, given FROM resumptions SEMI JOIN kept_sessions USING (client, e)
WHERE given IS NOT NULL
ORDER BY client, e, station

-- query carried_duplicate if any('duplicate_events') and any('next_backlog')
SELECT d.station, min(d.wall) AS wall, min_by(d.position, d.wall) AS position, d.slot, d.n
FROM duplicate_events d SEMI JOIN next_backlog b ON b.id = {{ id('d.slot', 'd.n') }}
GROUP BY d.station, d.slot, d.n
ORDER BY d.station, d.slot, d.n

-- query carried_ack
SELECT max_by(station, c) AS station, max_by(wall, c) AS wall, client, e, max(c) AS c
FROM acks SEMI JOIN kept_sessions USING (client, e)
GROUP BY client, e
ORDER BY client, e

-- query carried_member
SELECT station, wall, client, what, base FROM members ORDER BY client, station, wall, what

-- query carried_closed if cuts
SELECT station, wall, slot, heir, cut FROM closed_events ORDER BY slot, station, wall, heir, cut

-- table needed_changes if any('changes')
-- A change is old once it is settled and precedes all unsettled entries at every station; others are read again, or are
-- in the backlog. The last old change of a client and topic is carried if it is a SUB that had not ended before the
-- first kept session.
WITH unsettled AS (SELECT {{ each('min(p#) AS p#') }} FROM entries WHERE n >= {{ lookup('slot', settled, 0) }}),
covered AS (
    SELECT DISTINCT client, topic, change FROM change_ids ANTI JOIN next_backlog USING (client, id)
    WHERE {{ n_of('id') }} < {{ lookup(slot_of('id'), settled, 0) }}),
aged AS (
    SELECT c.client, c.topic, c.change, c.turn, c.is_sub,
        s.change IS NOT NULL AND {{ each('coalesce(c.p# < u.p#, true)', ' AND ') }} AS is_old
    FROM changes c LEFT JOIN covered s USING (client, topic, change) CROSS JOIN unsettled u),
ranked AS (SELECT *, max(if(is_old, turn, NULL)) OVER (PARTITION BY client, topic) AS last_old FROM aged)
SELECT c.client, c.topic, c.change, c.is_old
FROM ranked c
{% if any('ends') %}
LEFT JOIN ends x USING (client, topic, change)
LEFT JOIN (SELECT client, min(e) AS e FROM kept_sessions GROUP BY client) k ON k.client = c.client
{% endif %}
WHERE NOT c.is_old OR (c.turn = c.last_old AND c.is_sub
    {% if any('ends') %}
    AND NOT coalesce(x.final_e < coalesce(k.e, {{ NEVER }}) + if(x.final_c = {{ BEFORE }} AND k.e IS NOT NULL, 1, 0),
    false)
    {% endif %})

-- query carried_subscribed if any('needed_changes')
SELECT {{ slot_of('change') }} AS station, 0 AS wall, client, topic, {{ slot_of('change') }} AS slot,
    {{ n_of('change') }} AS n
FROM needed_changes WHERE is_old
ORDER BY client, topic

-- query carried_ended if any('changes') and (any('cancellations') or any('ends'))
-- An end is carried as it was logged while its session is kept, and otherwise as what it amounted to.
SELECT station, wall, client, topic, slot, n, e, c, last
FROM (
    SELECT x.station, x.wall, x.client, x.topic, x.slot, x.n, x.e, x.c, x.last, 0 AS source
    FROM cancellations x
    ANTI JOIN dropped_sessions d ON d.client = x.client AND d.e = x.e
    LEFT JOIN (SELECT DISTINCT client, id FROM change_ids SEMI JOIN needed_changes USING (client, topic, change)) i
        ON i.client = x.client AND i.id = {{ id('x.slot', 'x.n') }}
    WHERE NOT x.is_stale AND (x.slot = 0 OR i.id IS NOT NULL)
    UNION ALL
    SELECT {{ slot_of('x.change') }}, 0, x.client, x.topic, {{ slot_of('x.change') }}, {{ n_of('x.change') }},
        x.final_e,
        x.final_c, x.last, 1
    FROM ends x
    SEMI JOIN needed_changes USING (client, topic, change)
    LEFT JOIN dropped_sessions d ON d.client = x.client AND d.e = x.final_e
    WHERE x.final_e IS NOT NULL AND (x.is_wipe OR d.e IS NOT NULL))
ORDER BY source, client, e, c, slot, n, wall, station

-- query carried_posted if any('posts')
-- Mail in flight with its whole header, and each station's last post, which says up to which number this night is done.
SELECT p.slot AS station, p.wall, p.n, if(p.is_in_flight, p.addressee, 0) AS addressee, p.after, p.size,
    collect_list({{ id('h.origin', 'h.value') }}) AS header
FROM mail_fates p
JOIN mail_origins o ON o.slot = p.slot
LEFT JOIN mail_headers h ON h.post = p.log AND h.origin <> p.slot AND h.value > 0
WHERE p.is_in_flight OR p.n = o.highest
GROUP BY p.slot, p.wall, p.n, p.is_in_flight, p.addressee, p.after, p.size, p.log
ORDER BY p.slot, p.n, p.log

-- query carried_arrived if any('arrivals')
-- Mail that arrived before its sender logged it, and each station's last arrival.
SELECT a.station, a.wall, a.position, a.slot, a.n
FROM arrivals a JOIN mail_origins o ON o.slot = a.slot JOIN inboxes i ON i.station = a.station
WHERE a.position = i.highest OR (a.post IS NULL AND a.n > o.highest AND NOT {{ among('a.slot', ended) }})
ORDER BY a.station, a.position, a.log
