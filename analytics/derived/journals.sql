-- Agent journals, and the stations' claims that a journal need not confirm. Only unbroken journals are used.

-- view given_rows
-- One row for each `given` event in the journal of a known client: the application acknowledged entry (`slot`, `n`),
-- which was delivered at position `cursor` of session `epoch`. `log` sorts a journal's events in the order in which
-- they were written. `is_usable` is false if the journal has missing or damaged segments.
SELECT f.client, f.log + g.off AS log, g.epoch, g.cursor, g.slot, g.n, g.host32, g.number, g.wall, g.seg, g.off, f.path,
    f.is_usable
FROM {{ ref('given_events') }} g JOIN {{ ref('files') }} f ON f.file = g.file
WHERE f.client IS NOT NULL

-- view sent_rows
-- One row for each `sent` event in the journal of a known client: the application sent its message `number` when it had
-- received up to position `cursor` of session `epoch`.
SELECT f.client, f.log + s.off AS log, s.number, s.epoch, s.cursor, s.addressee, s.wall, f.is_usable
FROM {{ ref('sent_events') }} s JOIN {{ ref('files') }} f ON f.file = s.file
WHERE f.client IS NOT NULL

-- table reused_ids if any('given_events') and (lost or gaps_of_day)
-- One row for each delivery in a journal whose entry id stands for a different message in the stations' logs. A station
-- that starts from an old copy of its directory assigns the same ids again until it notices, and then counts as lost.
-- If its log is missing, the record of that loss may be missing too, so an origin with a gap on this day is also
-- considered. In a journal, an arrival report has its entry's `n` as its number.
SELECT g.client, g.log, x.id
FROM {{ ref('given_rows') }} g JOIN {{ ref('known_entries') }} x ON x.id = {{ id('g.slot', 'g.n') }}
LEFT JOIN {{ ref('clients') }} s ON s.client = x.client
WHERE ({{ among('g.slot', lost) }} OR ({{ among('g.slot', gaps_of_day) }} AND NOT x.has_origin))
    AND (x.scope = {{ TO_NOBODY }}
        OR if(x.kind = {{ Kind.REPORT }}, g.number <> x.n, g.number NOT BETWEEN {{ first_number('x') }} AND x.number)
        OR (x.is_sent AND (s.incarnation & {{ 2 ** 32 - 1 }}) <> g.host32))

-- view journal_messages
-- One row for each message in a usable journal, unless an earlier night has settled it and it is not in that client's
-- backlog. `message` is null if no log has the entry, or if its id was reused. A row `is_packed` if it is one of the
-- messages `first_number` to `last_number` of a pack.
SELECT g.*, {{ id('g.slot', 'g.n') }} AS id, x.message, x.hlc, x.sent_at, {{ first_number('x') }} AS first_number,
    x.number AS last_number,
    coalesce(x.message_count > 1 AND g.number BETWEEN {{ first_number('x') }} AND x.number, false) AS is_packed
FROM {{ ref('given_rows') }} g
LEFT JOIN {{ ref('reused_ids') }} r ON r.client = g.client AND r.log = g.log
LEFT JOIN {{ ref('known_entries') }} x ON x.id = {{ id('g.slot', 'g.n') }} AND r.id IS NULL
{% if any('carried_pending') %}LEFT JOIN {{ ref('backlog') }} b ON b.client = g.client AND b.id = x.id{% endif %}
WHERE g.is_usable AND NOT coalesce(x.repeats_settled, false)
    AND (g.n >= {{ lookup('g.slot', floor, 0) }} {{ 'OR b.id IS NOT NULL' if any('carried_pending') }})

-- table journal_rows if any('given_events')
-- One row for each delivery in `journal_messages`. A journal is written in the order of delivery, whatever positions it
-- states, so `place` is a running maximum and never decreases.
--
-- A pack may be given in parts, in several sessions. Each part is one row, which stands for `message_count` events from
-- `log` to `last_log`. Only the part with the pack's last message is `acked`, because only that moves the cursor.
WITH parts AS (
    {% if any('packs') %}
    SELECT client, epoch, cursor, id, message, hlc, min(log) AS log, max(log) AS last_log, max(number) AS number,
        max(wall) AS wall, {% for name in ('seg', 'off', 'path') %}min_by({{ name }}, log) AS {{ name }}, {% endfor %}
        count(*) AS message_count, bool_or(number = last_number OR coalesce(first_number = last_number, true)) AS acked
    FROM {{ ref('journal_messages') }}
    GROUP BY client, epoch, cursor, id, message, hlc, if(is_packed, NULL, log)
    {% else %}
    SELECT *, log AS last_log, 1 AS message_count, true AS acked FROM {{ ref('journal_messages') }}
    {% endif %})
SELECT client, log, last_log, epoch, cursor, place, id, message, hlc, number, wall, seg, off, path, message_count, acked
FROM {{ scan('parts', 'client', 'log', max={'place': place('epoch', 'cursor')}) }}

-- view journal_sends
-- One row for each sequence number in a usable journal, with the place up to which the client had received when it
-- first sent that number.
SELECT client, number, min_by({{ place('epoch', 'cursor') }}, log) AS place FROM {{ ref('sent_rows') }} WHERE is_usable
GROUP BY client, number

-- table journals if any('given_events') or any('sent_events')
-- One row for each client that is checked by its journal, with the places at which the journal begins and ends. A
-- client whose journal has no sends, and only settled messages, has no row.
SELECT client, min(first_place) AS first_place, max(last_place) AS last_place
FROM (
    SELECT client, place AS first_place, place AS last_place, true AS is_current FROM {{ ref('journal_rows') }}
    UNION ALL
    SELECT client, place + 1, 0, true FROM {{ ref('journal_sends') }}
    UNION ALL
    SELECT client, {{ place('epoch', 'cursor') }}, {{ place('epoch', 'cursor') }}, false
    FROM {{ ref('given_rows') }} WHERE is_usable)
GROUP BY client
HAVING bool_or(is_current)

-- query journaled_clients if any('journals')
-- One row for each client that is checked by its journal.
SELECT client FROM {{ ref('journals') }}

-- table journal_holes if any('files', 'is_cut_short')
-- One row for each journal segment that a killed agent left unfinished. The journal may lack the deliveries between the
-- places `low`, the last one recorded up to that segment, and `high`, the first one recorded after it.
WITH extents AS (
    SELECT client, log - off AS log, min({{ place('epoch', 'cursor') }}) AS low,
        max({{ place('epoch', 'cursor') }}) AS high
    FROM {{ ref('given_rows') }} GROUP BY ALL)
SELECT f.client, f.log, coalesce(max(if(x.log <= f.log, x.high, NULL)), -1) AS low,
    coalesce(min(if(x.log > f.log, x.low, NULL)), {{ NEVER }}) AS high
FROM {{ ref('files') }} f LEFT JOIN extents x ON x.client = f.client
WHERE f.is_cut_short
GROUP BY f.client, f.log

-- table withheld if any('journals') and any('changes')
-- One row for each session and topic message that the client's journal lacks for a valid reason: the agent may
-- acknowledge the message in that session without passing it to the application. Each branch of the union is one
-- reason.
WITH offered AS (
    SELECT c.client, s.session, c.message
    FROM {{ ref('claims') }} c JOIN {{ ref('logged_sessions') }} s USING (client, epoch, station)
    UNION
    SELECT client, session, message FROM {{ ref('subscribed_messages') }}),
absent AS (
    SELECT o.client, o.session, o.message, s.epoch, s.station, s.base, m.kind, m.target AS topic, m.number, m.place,
        {{ pick('m.position', 's.station') }} AS position
    FROM offered o
    SEMI JOIN {{ ref('journals') }} j ON j.client = o.client
    ANTI JOIN {{ ref('journal_rows') }} g ON g.client = o.client AND g.message = o.message AND g.acked
    JOIN {{ ref('messages') }} m ON m.message = o.message AND m.scope = {{ TO_TOPIC }}
    JOIN {{ ref('logged_sessions') }} s ON s.session = o.session)
-- The message is presence that is older than what the application may already have. The newer presence may have
-- come as a retained message, which no journal records.
SELECT a.client, a.session, a.epoch, a.message
FROM absent a
JOIN {{ ref('known_entries') }} newer ON newer.scope = {{ TO_TOPIC }} AND newer.target = a.topic
    AND newer.place = a.place
    AND (newer.number > a.number OR (newer.number = a.number AND newer.kind > a.kind))
LEFT JOIN {{ ref('journal_rows') }} g ON g.client = a.client AND g.message = newer.message
WHERE a.kind >= {{ Kind.ONLINE }} AND (
    g.client IS NOT NULL OR {{ pick('newer.position', 'a.station') }} < a.position
    OR newer.n <= {{ item('a.base', 'newer.slot') }})
{% if floor %}
UNION
-- The same holds if an earlier night has settled the newer presence. Only the session that caused it is still known.
SELECT a.client, a.session, a.epoch, a.message
FROM absent a
JOIN {{ ref('facts') }} f ON f.id = a.message
JOIN {{ ref('clients') }} c ON c.host = f.host AND c.incarnation = f.incarnation
SEMI JOIN {{ ref('logged_sessions') }} s ON s.client = c.client AND s.seen AND s.epoch > a.number
    AND s.wall < {{ unaudited_from }}
WHERE a.kind >= {{ Kind.ONLINE }}
{% endif %}
UNION
-- At this station, the message precedes an unsubscription that the application saw in an earlier session.
SELECT a.client, a.session, a.epoch, a.message
FROM {{ with_via('absent', 'topic', any('wildcards')) }} a
JOIN {{ ref('session_changes') }} sc ON sc.session = a.session AND sc.topic = a.via
JOIN {{ ref('changes') }} c ON c.client = sc.client AND c.topic = sc.topic AND c.change = sc.change
JOIN {{ ref('journal_rows') }} g ON g.client = c.client AND g.message = c.change AND g.epoch < a.epoch
WHERE NOT c.is_sub AND (NOT sc.is_covered OR sc.spool_position IS NOT NULL)

-- table journal_claims if any('journals')
-- One row for each claim (a delivery that the stations' logs imply) about a client that is checked by its journal.
-- `log` identifies the journal's first row with that message, and is null if the journal lacks it.
--
-- Three flags say that the journal need not confirm the claim. `is_before_journal`: it precedes the journal's
-- beginning. `is_in_hole`: a killed agent may have lost the record. `is_withheld`: the agent need not have passed the
-- message on, its body was lost, or the journal may end before it. A journal may end before a message that the
-- application still holds, and at midnight if the host's clock is ahead. A journal may also end, or a hole begin,
-- within a pack, so the `end_place` of a pack lies beyond its place.
WITH journaled AS (
    SELECT client, message, min(log) AS log, min(last_log) AS last_log, min_by(epoch, log) AS epoch
    FROM {{ ref('journal_rows') }} WHERE acked GROUP BY client, message),
spanned AS (SELECT *, place + if(message_count > 1, 1, 0) AS end_place FROM {{ with_counts(ref('claims'), 'id') }})
SELECT c.*, g.log, g.last_log, g.epoch AS journal_epoch, c.place < j.first_place AS is_before_journal,
    c.end_place > j.last_place AS is_after_journal,
    {{ 'b.id IS NOT NULL' if any('body_lost_events') else 'false' }}
        {% if lost and gap_ends %}OR {{ may_hide_lost_body('c.station', 'x') }}{% endif %} AS may_lack_body,
    g.log IS NULL AND c.acked AND h.client IS NOT NULL AS is_in_hole,
    g.log IS NULL AND coalesce(
        (c.acked AND c.end_place > j.last_place AND (NOT c.reported OR greatest(c.wall, x.hlc) >= {{ margin_start }}))
        OR x.kind = {{ Kind.REFUSED }} OR r.client IS NOT NULL
        OR (x.scope = {{ TO_SENDER }} AND x.client <> c.client)
        OR u.client IS NOT NULL {{ 'OR b.is_notified' if any('body_lost_events') }}
        {% if any('withheld') %}OR w.client IS NOT NULL{% endif %}, false) AS is_withheld
FROM spanned c
JOIN {{ ref('journals') }} j ON j.client = c.client
LEFT JOIN journaled g ON g.client = c.client AND g.message = c.message
LEFT JOIN {{ ref('known_entries') }} x ON x.id = c.id AND c.message IS NOT NULL
LEFT JOIN (
    SELECT DISTINCT k.client, k.place FROM spanned k JOIN {{ ref('journal_holes') }} o ON o.client = k.client
    WHERE k.end_place > o.low AND k.place < o.high) h ON h.client = c.client AND h.place = c.place
-- If the sender resends a message that the journal has from beyond the cut of a lost station, the agent drops the copy.
LEFT JOIN (
    SELECT DISTINCT g.client, s.client AS sender, g.number
    FROM {{ ref('given_rows') }} g JOIN {{ ref('clients') }} s ON (s.incarnation & {{ 2 ** 32 - 1 }}) = g.host32
    WHERE {{ 'g.n > ' ~ lookup('g.slot', cuts, NEVER) if lost else 'false' }}) r
    ON r.client = c.client AND r.sender = x.client AND r.number = x.number AND x.is_sent
LEFT JOIN (SELECT DISTINCT client, id FROM {{ ref('reused_ids') }}) u ON u.client = c.client AND u.id = c.id
{% if any('body_lost_events') %}
LEFT JOIN {{ ref('lost_bodies') }} b ON b.station = c.station AND b.id = c.id AND b.client = c.client
{% endif %}
{% if any('withheld') %}
LEFT JOIN (SELECT DISTINCT client, epoch, message FROM {{ ref('withheld') }}) w ON w.client = c.client
    AND w.epoch = c.epoch
    AND w.message = c.message
{% endif %}
