-- The subscriptions in force at each position of each session (docs/internals/delivery-log.md, "Topics").
--
-- A change is a SUB, UNSUB or NOSUB. What counts for a message is the host's last change on its topic that the
-- session's base covers or that precedes the message in the station's order. A message on a member of a family
-- is checked twice, by the changes on the member and by those on the wildcard, and either subscription suffices.

-- table carried_aliases if any('subscribed_events')
-- One row for each further entry (`id`) of a carried SUB that was resent, with the `lowest` of its ids. The state has one
-- SUB for each client and topic, with a `subscribed` event for each of its entries, because an end may name any of them.
SELECT *
FROM (
    SELECT c.client, s.topic, {{ id('s.slot', 's.n') }} AS id,
        min({{ id('s.slot', 's.n') }}) OVER (PARTITION BY c.client, s.topic) AS lowest
    FROM {{ ref('subscribed_events') }} s JOIN {{ ref('clients') }} c ON c.host = s.host AND c.incarnation = s.incarnation
    WHERE s.seg = 0)
WHERE id > lowest

-- table inheritances if any('inherited_events')
-- One row for each `inherited` event, which releases from 0.7.0 on log with a JOIN entry. If a device has joined at two
-- stations at once, the list of the lower join order `is_superseded`, unless the other JOIN entry inherits nothing.
SELECT c.client, i.*,
    max(if(i.former <> 0, i.join_order, 0)) OVER (PARTITION BY c.client) > i.join_order AS is_superseded
FROM {{ ref('inherited_events') }} i JOIN {{ ref('clients') }} c ON c.host = i.host AND c.incarnation = i.incarnation

-- table logged_changes if any('subscribed_events') or any('all_entries', among('kind', SUBSCRIPTION_KINDS))
-- One row for each change of a subscription that the logs or the carried state show, by client and topic. `change` is
-- the id of its message and `number` the client's sequence number. Station # ordered it at position# and wall#.
--
-- A `subscribed` event supplies a SUB from before the log (`is_carried`). Its number is 0 unless a station has ordered
-- it for this incarnation. A change that every station suppressed is left out, because it repeats one that an earlier
-- night has settled.
--
-- Such an event also supplies a SUB that a new incarnation inherits, which precedes all of its own changes. After an
-- `inherited` event, that SUB keeps the positions of its entry (`is_inherited`). Older releases put it in force from
-- the start. Once the JOIN entry is settled, the carried state says which of these SUBs still count.
--
-- A SUB from before the logs precedes all the logged changes. If a station ordered a change during a gap in its log,
-- the position is unknown. A SUB then counts from the restatement on and any other change from the start, so that no
-- delivery is assumed that may not have happened. That holds also if only the restatement shows the SUB.
{% set has_heirs = any('inheritances') %}
WITH sources AS (
    SELECT x.client, x.addressee AS topic, x.message AS change, x.number, x.kind = {{ Kind.SUB }} AS is_sub, x.place,
        x.is_settled OR x.repeats_settled AS is_settled, x.is_contested, false AS is_carried, x.is_backlog,
        false AS is_inherited, {{ each('x.wall#') }},
        {% for slot in slots %}
        coalesce(x.position{{ slot }}
            {% for r in repairs if r.station == slot %}
            , if(x.is_settled OR x.n > {{ lookup('x.slot', r.ordered, 0) }}, NULL,
                if(x.kind = {{ Kind.SUB }}, {{ r.first_position }}, 0))
            {% endfor %}) AS position{{ slot }}{{ ',' if not loop.last }}
        {% endfor %}
    FROM {{ ref('all_entries') }} x
    {% if any('duplicate_events') %}
    ANTI JOIN (SELECT id, count(*) AS marks FROM {{ ref('suppressed') }} GROUP BY id) d
        ON d.id = x.id AND d.marks >= x.position_count AND x.repeats_settled
    {% endif %}
    WHERE x.scope = {{ TO_SENDER }}
    UNION ALL
    SELECT c.client, s.topic, coalesce(x.message, {{ id('s.slot', 's.n') }}),
        coalesce(x.number, {{ 'u.number, ' if repairs }}0), true,
        coalesce(x.place, 0), coalesce(x.is_settled, {{ 'p.is_settled, ' if has_heirs }}true), false, true, false,
        {{ 'p.id IS NOT NULL' if has_heirs else 'false' }}, {{ each('p.wall#' if has_heirs else 'NULL') }}
        {% for slot in slots %}
        , coalesce({{ 'p.position' ~ slot if has_heirs else 'CAST(NULL AS BIGINT)' }}
            {% for r in repairs if r.station == slot %}
            , if(u.n > t.lowest AND u.n <= {{ lookup('u.slot', r.ordered, 0) }}, {{ r.first_position }}, NULL)
            {% endfor %})
        {% endfor %}
    FROM {{ ref('subscribed_events') }} s
    JOIN {{ ref('clients') }} c ON c.host = s.host AND c.incarnation = s.incarnation
    {% if any('carried_aliases') %}
    ANTI JOIN {{ ref('carried_aliases') }} a ON a.client = c.client AND a.id = {{ id('s.slot', 's.n') }}
    {% endif %}
    LEFT JOIN {{ ref('all_entries') }} x ON x.id = {{ id('s.slot', 's.n') }} AND x.scope = {{ TO_SENDER }}
        AND x.client = c.client
    ANTI JOIN (SELECT client, slot FROM {{ ref('all_entries') }} WHERE kind = {{ Kind.JOIN }} AND is_settled) j
        ON j.client = c.client AND j.slot = s.station AND s.seg <> 0
    {% if has_heirs %}
    ANTI JOIN {{ ref('inheritances') }} o
        ON o.client = c.client AND o.station = s.station AND o.is_superseded AND s.seg <> 0
    LEFT JOIN (SELECT DISTINCT client FROM {{ ref('inheritances') }}) h ON h.client = c.client
    LEFT JOIN {{ ref('all_entries') }} p
        ON p.id = {{ id('s.slot', 's.n') }} AND p.kind = {{ Kind.SUB }} AND p.client <> h.client
    {% endif %}
    {% if repairs %}
    LEFT JOIN {{ ref('unlogged_subs') }} u
        ON u.host = s.host AND u.incarnation = s.incarnation AND u.slot = s.slot AND u.n = s.n
    LEFT JOIN {{ ref('streams') }} t ON t.slot = u.slot
    {% endif %})
SELECT client, topic, change, max(number) AS number, bool_or(is_sub) AS is_sub, max(place) AS place,
    bool_or(is_settled) AS is_settled, bool_or(is_contested) AS is_contested, bool_or(is_carried) AS is_carried,
    bool_or(is_backlog) AS is_backlog, bool_or(is_inherited) AS is_inherited,
    {{ each('min(position#) AS position#, min(wall#) AS wall#') }}
FROM sources
GROUP BY client, topic, change

-- table changes if any('logged_changes')
-- One row for each change of a subscription that counts tonight. `turn` numbers a client's changes on one topic in the
-- order in which it made them. A settled change that precedes all unsettled entries at every station counts only if the
-- previous night has carried it.
SELECT c.*, row_number() OVER (PARTITION BY c.client, c.topic ORDER BY c.number, c.change) AS turn
FROM {{ ref('logged_changes') }} c
CROSS JOIN (SELECT {{ each('min(position#) AS position#') }} FROM {{ ref('entries') }}) unsettled
WHERE c.is_carried OR c.is_backlog OR NOT c.is_settled
    OR {{ each('coalesce(c.position# >= unsettled.position#, false)', ' OR ') }}

-- table wildcards if any('changes', 'topic >= ' ~ FAMILIES_FROM)
-- One row for each wildcard of a topic family on which some client has a change.
SELECT DISTINCT topic FROM {{ ref('changes') }} WHERE topic >= {{ FAMILIES_FROM }} AND topic % {{ FAMILIES_FROM }} = 0

-- view change_ids
-- One row for each log entry (`id`) of each change. A change has several entries if it was resent.
WITH logged AS (
    SELECT client, topic, change, change AS id FROM {{ ref('changes') }}
    {% if any('aliases') %}
    UNION
    SELECT c.client, c.topic, c.change, a.id
    FROM {{ ref('changes') }} c JOIN {{ ref('aliases') }} a ON a.message = c.change
    {% endif %})
SELECT * FROM logged
{% if any('carried_aliases') %}
UNION
SELECT i.client, i.topic, i.change, a.id
FROM logged i JOIN {{ ref('carried_aliases') }} a ON a.client = i.client AND a.lowest = i.id
{% endif %}

-- view cumulative_bases
-- One row for each session and origin, with the highest entry `n` that the session's base covers. Once the base of a
-- session that the host saw has covered an entry of a lost station, the client's later sessions count as covering it
-- too.
SELECT session, client, slot, greatest(base, max(if(seen AND {{ among('slot', lost) }}, base, 0)) OVER earlier) AS n
FROM {{ ref('bases') }}
WINDOW earlier AS (PARTITION BY client, slot ORDER BY session ROWS UNBOUNDED PRECEDING)

-- table busy_sessions if any('changes')
-- One row for each session of a busy client: one with so many sessions and changes that pairing every session with
-- every change would cost too much. `turn` numbers the client's sessions, `turns` counts them, and `previous_seen` is
-- the last earlier session that the host saw.
SELECT session, client, epoch, station, turn, turns, previous_seen
FROM (
    SELECT session, client, epoch, station, row_number() OVER earlier AS turn,
        count(*) OVER (PARTITION BY client) AS turns,
        max(if(seen, session, NULL)) OVER strictly_earlier AS previous_seen
    FROM {{ ref('logged_sessions') }}
    WINDOW earlier AS (PARTITION BY client ORDER BY session),
        strictly_earlier AS (PARTITION BY client ORDER BY session ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING))
JOIN (SELECT client, count(*) AS change_count FROM {{ ref('changes') }} GROUP BY client) counted USING (client)
WHERE turns * change_count > {{ 2 ** bucket_bits }}

-- table last_lookups if any('busy_sessions')
-- One row for each session of a busy client and each station that orders for it (its own or a successor), with the last
-- position at which any step looks up the session's subscriptions. That is the position of a delivery, or of a topic
-- message that the session passes, that the journal has for it, or that the next session replays.
WITH named AS (
    SELECT session, message FROM {{ ref('deciding_sessions') }}
    {% if any('spools') %}
    UNION ALL
    SELECT s.previous_seen, p.message
    FROM {{ ref('spools') }} p JOIN {{ ref('busy_sessions') }} s ON s.session = p.session
    {% endif %}
    {% if any('journal_rows') %}
    UNION ALL
    SELECT if(g.cursor < 0, s.previous_seen, s.session), g.message
    FROM {{ ref('journal_rows') }} g JOIN {{ ref('busy_sessions') }} s ON s.client = g.client AND s.epoch = g.epoch
    {% endif %})
SELECT client, turn, station, max(position) AS position
FROM (
    SELECT s.client, s.turn, o.station, {{ pick('x.position', 'o.station') }} AS position
    FROM named m
    JOIN {{ ref('busy_sessions') }} s ON s.session = m.session
    JOIN {{ ref('known_entries') }} x ON x.message = m.message AND x.scope = {{ TO_TOPIC }}
    JOIN {{ ref('succession') }} o ON o.slot = s.station
    UNION ALL
    SELECT s.client, s.turn, s.station, r.given
    FROM {{ ref('busy_sessions') }} s JOIN {{ ref('sessions') }} r ON r.session = s.session) looked_up
WHERE position IS NOT NULL
GROUP BY client, turn, station

-- table change_reach if any('busy_sessions')
-- One row for each change of a busy client, with the sessions `first_turn` to `last_turn` in which it can matter. It
-- begins to matter once a base covers it, a session looks up a position at or beyond it, or the journal has it. It
-- stops once all further bases cover both it and a later change on the topic.
--
-- To avoid a join of sessions with changes, both are sorted together along each `axis`: by entry number, by position,
-- and by session number.
WITH busy_changes AS (SELECT * FROM {{ ref('changes') }} SEMI JOIN {{ ref('busy_sessions') }} USING (client)),
merged AS (
    SELECT h.client, 'entry' AS axis, h.slot, h.n AS value, s.turn, CAST(NULL AS BIGINT) AS change
    FROM {{ ref('cumulative_bases') }} h JOIN {{ ref('busy_sessions') }} s ON s.session = h.session
    UNION ALL
    SELECT client, 'entry', {{ slot_of('id') }}, {{ n_of('id') }}, NULL, change
    FROM {{ ref('change_ids') }} SEMI JOIN {{ ref('busy_sessions') }} USING (client)
    UNION ALL
    SELECT client, 'position', station, position, turn, NULL FROM {{ ref('last_lookups') }}
    UNION ALL
    -- `subscription_ranges` may count a change as passed at a station that has not ordered it.
    SELECT c.client, 'position', o.station,
        coalesce({{ pick('c.position', 'o.station') }},
            if(c.is_settled OR {{ pick('c.position', 'o.slot') }} IS NOT NULL, 0, {{ NEVER }})), NULL, c.change
    FROM busy_changes c
    JOIN (SELECT DISTINCT client, station FROM {{ ref('busy_sessions') }}) visited ON visited.client = c.client
    JOIN {{ ref('succession') }} o ON o.slot = visited.station
    {% if any('journal_rows') %}
    UNION ALL
    SELECT client, 'session', 0, epoch, turn, NULL FROM {{ ref('busy_sessions') }}
    UNION ALL
    SELECT c.client, 'session', 0, g.epoch, NULL, c.change
    FROM busy_changes c JOIN {{ ref('journal_rows') }} g ON g.client = c.client AND g.message = c.change
    {% endif %}),
compared AS (
    SELECT client, change, min(reached) AS first_turn, min(if(axis = 'entry', coalesce(uncovered, 0), NULL))
        AS uncovered
    FROM (
        SELECT *, min(turn) OVER not_below AS reached, max(turn) OVER below AS uncovered
        FROM merged
        WINDOW not_below AS (
                PARTITION BY client, axis, slot ORDER BY value DESC, change IS NOT NULL ROWS UNBOUNDED PRECEDING),
            below AS (PARTITION BY client, axis, slot ORDER BY value, change IS NULL ROWS UNBOUNDED PRECEDING)) ranked
    WHERE change IS NOT NULL
    GROUP BY client, change)
SELECT c.client, c.topic, c.change, r.first_turn,
    greatest(r.uncovered, coalesce(min(r.uncovered) OVER later, t.turns)) AS last_turn
FROM busy_changes c
JOIN compared r ON r.client = c.client AND r.change = c.change
JOIN (SELECT DISTINCT client, turns FROM {{ ref('busy_sessions') }}) t ON t.client = c.client
WINDOW later AS (PARTITION BY c.client, c.topic ORDER BY c.turn DESC ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING)

-- view subscription_resets
-- One row for each session at whose start the station had ended all of the host's subscriptions: an `ended` event with
-- the id (0, 0) precedes it.
--
-- A station that writes no restatements may be too old to log that event, so the notice of a gap counts for it too.
-- After the loss of a station, such a notice may merely report that loss, and does not count. The same holds just
-- before midnight, when the loss may not be logged yet, and for a new device, which keeps what it has inherited.
SELECT session, client, epoch, station, wall
FROM {{ ref('logged_sessions') }}
WHERE gap AND seen AND opening <> {{ JOINED_AT }} AND {{ 'false' if lost else 'wall < ' ~ margin_start }}
    AND NOT {{ among('station', restatements | map(attribute='station') | unique | list) }}
{% if any('logged_ends') %}
UNION
SELECT s.session, s.client, s.epoch, s.station, s.wall
FROM {{ ref('logged_sessions') }} s JOIN {{ ref('logged_ends') }} x ON x.client = s.client AND x.epoch = s.epoch
WHERE x.is_seen AND x.slot = 0 AND x.cursor = {{ BEFORE }}
{% endif %}

-- table session_changes
-- One row for each session and each change of its client. For a busy client, only the changes that can matter in the
-- session have a row. `is_covered` says whether the session's base covers the change, and `spool_position` is its
-- position in the session's spool, if it has one.
WITH pairings AS (
    SELECT s.session, s.client, c.topic, c.change
    FROM {{ ref('logged_sessions') }} s
    ANTI JOIN {{ ref('busy_sessions') }} b ON b.session = s.session
    JOIN {{ ref('changes') }} c ON c.client = s.client
    {% if any('busy_sessions') %}
    UNION
    SELECT s.session, s.client, r.topic, r.change
    FROM (SELECT *, explode(sequence(first_turn, last_turn)) AS turn
        FROM {{ ref('change_reach') }} WHERE first_turn <= last_turn) r
    JOIN {{ ref('busy_sessions') }} s ON s.client = r.client AND s.turn = r.turn
    UNION
    SELECT w.session, w.client, c.topic, c.change
    FROM {{ ref('subscription_resets') }} w JOIN {{ ref('changes') }} c ON c.client = w.client
    {% if any('spools') %}
    UNION
    SELECT p.session, p.client, c.topic, c.change
    FROM {{ ref('spools') }} p JOIN {{ ref('change_ids') }} c ON c.client = p.client AND c.id = p.id
    {% endif %}
    {% endif %})
SELECT k.session, k.client, k.topic, k.change, bool_or({{ n_of('c.id') }} <= h.n) AS is_covered,
    {{ 'max(p.position)' if any('spools') else 'CAST(NULL AS BIGINT)' }} AS spool_position
FROM pairings k
JOIN {{ ref('change_ids') }} c ON c.client = k.client AND c.topic = k.topic AND c.change = k.change
JOIN {{ ref('cumulative_bases') }} h ON h.session = k.session AND h.slot = {{ slot_of('c.id') }}
{% if any('spools') %}LEFT JOIN {{ ref('spools') }} p ON p.session = k.session AND p.id = c.id{% endif %}
GROUP BY k.session, k.client, k.topic, k.change

-- table logged_ends if any('changes') and any('ended_events')
-- One row for each `ended` event, in which a station ends a subscription, with flags that say whether it counts.
--
-- An event in a session that the host never saw (not `is_seen`) counts only if that station, or one that it succeeds,
-- had the host's last session (`has_custody`). It then applies before the host's next session. An event `is_stale` if
-- the station had already handed the host over. It `is_unconfirmed` if the host failed over from that session, which
-- the station may not have noticed, unless the new station had already ordered the entry with the end. Such an event
-- `is_void` if that entry was lost with its station.
WITH logged AS (
    SELECT x.file, x.off, h.client, x.topic, x.slot, x.n, x.epoch, x.cursor, x.last, x.station, x.wall
    FROM {{ ref('ended_events') }} x JOIN {{ ref('clients') }} h ON h.host = x.host AND h.incarnation = x.incarnation),
-- One row per client and session number, with the last session before it that the host saw.
attended AS (
    SELECT client, epoch, is_seen, max(session) OVER earlier AS holder,
        max(if(session IS NULL, NULL, epoch)) OVER earlier AS holder_epoch
    FROM (
        SELECT client, epoch, coalesce(bool_or(seen), true) AS is_seen, max(if(seen, session, NULL)) AS session
        FROM (
            SELECT client, epoch, session, seen FROM {{ ref('logged_sessions') }}
            UNION ALL
            SELECT client, epoch, NULL, NULL FROM logged) known
        GROUP BY client, epoch) numbered
    WINDOW earlier AS (PARTITION BY client ORDER BY epoch ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING)),
-- One row per client, station and session number, with the time of that station's first handoff to a later session
-- that the host saw.
departures AS (
    SELECT client, station, epoch, min(wall) OVER later AS left_at
    FROM (
        SELECT client, station, epoch, min(wall) AS wall
        FROM (
            SELECT h.client, h.station, h.epoch, h.wall
            FROM {{ ref('handoffs') }} h
            SEMI JOIN {{ ref('logged_sessions') }} s ON s.client = h.client AND s.epoch = h.epoch AND s.seen
            UNION ALL
            SELECT client, station, epoch, NULL FROM logged) known
        GROUP BY client, station, epoch) numbered
    WINDOW later AS (PARTITION BY client, station
        ORDER BY epoch DESC ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING)),
failovers AS (
    SELECT client, s.previous_epoch, max_by(station, s.session) AS station, max_by(s.wall, s.session) AS wall
    FROM {{ ref('logged_sessions') }} s JOIN {{ ref('resumptions') }} r USING (client, epoch, station) WHERE r.alone
    GROUP BY client, s.previous_epoch)
SELECT x.file, x.off, x.client, x.topic, x.slot, x.n, x.epoch, x.cursor, x.last, x.station, x.wall, a.is_seen,
    a.is_seen OR o.slot IS NOT NULL AS has_custody,
{% if any('resumed_events', 'alone <> 0') %}
    f.client IS NOT NULL AND NOT coalesce({{ pick('e.wall', 'f.station') }} < f.wall, false) AS is_unconfirmed,
    f.client IS NOT NULL AND NOT coalesce(e.is_within_cut, true) AS is_void,
{% else %}
    false AS is_unconfirmed, false AS is_void,
{% endif %}
    x.cursor > {{ BEFORE }} AND coalesce(d.left_at < x.wall, false) AS is_stale
FROM logged x
JOIN attended a ON a.client = x.client AND a.epoch = x.epoch
JOIN departures d ON d.client = x.client AND d.station = x.station AND d.epoch = x.epoch
LEFT JOIN {{ ref('succession') }} o ON o.slot = a.holder % {{ SLOT_LIMIT }} AND o.station = x.station
{% if any('resumed_events', 'alone <> 0') %}
LEFT JOIN failovers f ON f.client = x.client AND (x.cursor > {{ BEFORE }} OR NOT a.is_seen)
    AND f.previous_epoch = if(a.is_seen, x.epoch, a.holder_epoch)
LEFT JOIN (
    SELECT * FROM {{ ref('all_entries') }} CROSS JOIN {{ all_slots('k', 'station') }}
    WHERE kind = {{ Kind.PROGRESS }}) e
    ON e.station = x.station AND {{ pick('e.position', 'e.station') }} = x.last
{% endif %}

-- table subscription_ends if any('changes') and (any('logged_ends') or any('logged_sessions', 'gap') or any('changes', 'is_contested'))
-- One row for each SUB that a station has ended or may have ended, or that another station refused.
--
-- Delivery is required up to the first possible end, at position `cursor` of session `epoch`. It is allowed up to
-- position `last` of the first certain end, which is at (`final_epoch`, `final_cursor`); these are null if no end is
-- certain. `is_reset` says that the first end applied to all of the host's subscriptions. `last_seen` is the last
-- session that the host saw before the first end.
WITH endings AS (
    -- A reset ends the SUBs that the base covers, and those that the station had ordered when the session began. A SUB
    -- that arrives later is in force, even if the application had made it before the host returned.
    SELECT c.client, c.topic, c.change, w.epoch, {{ BEFORE }} AS cursor, {{ BEFORE }} AS last, true AS is_reset,
        true AS is_certain
    FROM {{ ref('subscription_resets') }} w JOIN {{ ref('session_changes') }} sc USING (session, client)
    JOIN {{ ref('changes') }} c USING (client, topic, change)
    WHERE c.is_sub AND if(sc.is_covered, sc.spool_position IS NULL,
        {{ epoch_of('c.place') }} < w.epoch AND {{ pick('c.wall', 'w.station') }} <= w.wall)
    UNION ALL
    -- A SUB that another station refused is never certain to be in force.
    SELECT client, topic, change, 0, {{ BEFORE }}, {{ BEFORE }}, false, false
    FROM {{ ref('changes') }} WHERE is_contested
    {% if any('logged_ends') %}
    UNION ALL
    -- The end of a SUB also ends the host's earlier SUBs on that topic.
    SELECT c.client, c.topic, c.change, x.epoch, if(x.is_seen, x.cursor, {{ BEFORE }}),
        if(x.is_seen, x.last, {{ BEFORE }}), false, NOT x.is_unconfirmed
    FROM {{ ref('logged_ends') }} x
    JOIN {{ ref('change_ids') }} i ON i.client = x.client AND i.id = {{ id('x.slot', 'x.n') }}
    JOIN {{ ref('changes') }} named ON named.client = i.client AND named.topic = i.topic AND named.change = i.change
    JOIN {{ ref('changes') }} c ON c.client = named.client AND c.topic = named.topic AND c.turn <= named.turn
        AND c.is_sub
    WHERE x.has_custody AND NOT x.is_stale
    {% endif %}),
ranked AS (
    SELECT *, row_number() OVER (
        PARTITION BY client, topic, change ORDER BY epoch, cursor, NOT is_reset, NOT is_certain, last) AS turn
    FROM endings),
firsts AS (
    SELECT client, topic, change, min_by(epoch, turn) AS epoch, min_by(cursor, turn) AS cursor,
        min_by(is_reset, turn) AS is_reset, min(if(is_certain, turn, NULL)) AS final_turn
    FROM ranked GROUP BY client, topic, change),
attended AS (
    SELECT client, epoch, max(session) OVER (PARTITION BY client ORDER BY epoch) AS last_seen
    FROM (
        SELECT client, epoch, max(session) AS session
        FROM (
            SELECT client, epoch, session FROM {{ ref('logged_sessions') }} WHERE seen
            UNION ALL
            SELECT client, epoch - if(cursor = {{ BEFORE }}, 1, 0), NULL FROM firsts) known
        GROUP BY client, epoch) numbered)
SELECT f.client, f.topic, f.change, f.epoch, f.cursor, f.is_reset, r.epoch AS final_epoch, r.cursor AS final_cursor,
    r.last, a.last_seen
FROM firsts f
LEFT JOIN ranked r ON r.client = f.client AND r.topic = f.topic AND r.change = f.change AND r.turn = f.final_turn
JOIN attended a ON a.client = f.client AND a.epoch = f.epoch - if(f.cursor = {{ BEFORE }}, 1, 0)

-- table subscription_ranges if any('changes')
-- One row for each session, station and change, with the positions (`low`, `high`] for which that change is the
-- client's latest on its topic. `station` is the session's own station (`depth` 0) or one of its successors. Within
-- that range, the topic's messages up to position `required` must be delivered, and those up to `allowed` may be. Both
-- are 0 unless the change is a SUB.
WITH passed AS (
    SELECT s.session, s.client, s.epoch, o.station, o.depth, sc.topic, sc.change, c.turn, c.is_sub,
        CASE
            WHEN sc.is_covered THEN 0
            WHEN {{ pick('c.position', 'o.station') }} IS NOT NULL THEN {{ pick('c.position', 'o.station') }}
            -- A successor that joined later lacks what the session's own station had ordered before.
            WHEN {{ pick('c.position', 's.station') }} IS NOT NULL THEN 0
            -- Every station has ordered a settled change, unless it was lost with its origin.
            WHEN c.is_settled {% if lost %}AND (o.station = {{ slot_of('c.change') }}
                OR {{ n_of('c.change') }} <= {{ lookup(slot_of('c.change'), cuts, NEVER) }}){% endif %} THEN 0
            WHEN {{ among('o.station', lost) }} THEN {{ NEVER - 2 }}
            ELSE {{ NEVER }}
        END AS low
    FROM {{ ref('session_changes') }} sc
    JOIN {{ ref('changes') }} c USING (client, topic, change)
    JOIN {{ ref('logged_sessions') }} s ON s.session = sc.session
    JOIN {{ ref('succession') }} o ON o.slot = s.station),
bounded AS (
    SELECT *, coalesce(min(low) OVER later, {{ NEVER }}) AS high
    FROM passed
    WINDOW later AS (
        PARTITION BY session, station, topic ORDER BY turn DESC ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING))
SELECT b.session, b.client, b.station, b.depth, b.topic, b.change, b.low, b.high,
{% if any('subscription_ends') %}
    CASE
        WHEN NOT b.is_sub THEN 0
        WHEN x.epoch IS NULL OR b.epoch < x.epoch THEN b.high
        WHEN b.epoch = x.epoch AND b.depth = 0 THEN least(b.high, x.cursor)
        ELSE 0
    END AS required,
    CASE
        WHEN NOT b.is_sub THEN 0
        WHEN x.final_epoch IS NULL OR b.epoch < x.final_epoch THEN b.high
        WHEN b.epoch > x.final_epoch THEN 0
        WHEN b.depth > 0 AND x.final_cursor > {{ BEFORE }} THEN b.high
        ELSE least(b.high, greatest(x.final_cursor, x.last))
    END AS allowed
FROM bounded b LEFT JOIN {{ ref('subscription_ends') }} x USING (client, topic, change)
{% else %}
    if(b.is_sub, b.high, 0) AS required, if(b.is_sub, b.high, 0) AS allowed
FROM bounded b
{% endif %}
WHERE b.low < b.high

-- table deciding_sessions if any('changes')
-- One row for each client and each message that is one of its own changes or is on a topic on which it has a change,
-- with the session in which the client passes the message. That is the last session that the host saw whose base does
-- not cover the message. The subscriptions of that session decide whether the message must be delivered.
WITH reached AS (
    SELECT session, client, slot, max(final_base) OVER (PARTITION BY client, slot ORDER BY session) AS low
    FROM {{ ref('bases') }} WHERE seen),
spans AS (
    SELECT r.session, r.client, r.slot, r.low,
        least(lead(r.low) OVER (PARTITION BY r.client, r.slot ORDER BY r.session), t.highest) AS high
    FROM reached r JOIN {{ ref('streams') }} t ON t.slot = r.slot),
audiences AS (
    SELECT client, {{ TO_TOPIC }} AS scope, topic AS target FROM {{ ref('changes') }}
    UNION
    SELECT client, {{ TO_SENDER }}, client FROM {{ ref('changes') }}),
bucketed AS (
    SELECT *, {{ buckets('low + 1', 'high') }} AS bucket FROM spans JOIN audiences USING (client) WHERE low < high)
SELECT {{ 'DISTINCT' if any('wildcards') }} r.client, x.message, min(r.session) AS session
FROM bucketed r JOIN {{ with_via(ref('entries'), 'target', any('wildcards')) }} x
    ON x.scope = r.scope AND x.via = r.target AND x.slot = r.slot AND {{ in_bucket('x.n', 'r.bucket') }}
WHERE x.n > r.low AND x.n <= r.high AND NOT x.repeats_settled
GROUP BY r.client, x.message, r.target
HAVING count(*) = min(x.copies)
{% if any('carried_pending') %}
UNION ALL
SELECT client, message, min(session)
FROM (
    SELECT x.client, x.message, max(r.session) AS session
    FROM {{ with_via(ref('backlog'), 'target', any('wildcards')) }} x
    SEMI JOIN audiences a ON a.client = x.client AND a.scope = x.scope AND a.target = x.via
    JOIN reached r ON r.client = x.client AND r.slot = x.slot AND r.low < x.n
    GROUP BY x.client, x.message, x.id)
GROUP BY client, message
{% endif %}

-- table subscribed_messages if any('deciding_sessions')
-- One row for each client and each topic message or own change that it must receive, with the session in which it
-- passes the message.
--
-- A topic message must be required in the order of the session's station, and of every successor that has it and took
-- over before the host's next session. A message that was in transit to the host when its SUB ended is optional, and
-- has no row. What a lost station has not logged is taken to follow its whole order, first the changes and then the
-- messages. A message that a running station has yet to order also follows its whole order, if the client has left it
-- for a session whose base covers that message.
{% set has_unordered = any('unordered') %}
WITH placed AS (
    SELECT p.client, p.message, p.session, m.scope, m.via AS topic, o.station, o.depth,
        coalesce({{ pick('m.position', 'o.station') }},
            if({{ among('o.station', lost) }} {{ 'OR n.client IS NOT NULL' if has_unordered }}, {{ NEVER - 1 }}, NULL))
            AS position
    FROM {{ ref('deciding_sessions') }} p
    JOIN {{ with_via(ref('messages'), 'addressee', any('wildcards')) }} m ON m.message = p.message
    JOIN {{ ref('logged_sessions') }} s ON s.session = p.session
    JOIN {{ ref('succession') }} o ON o.slot = s.station
    {% if any('succession', 'depth > 0') %}
    ANTI JOIN {{ ref('logged_sessions') }} k
        ON k.client = s.client AND k.previous_epoch = s.epoch AND k.seen AND k.wall < o.since - {{ margin }}
    {% endif %}
    {% if has_unordered %}
    LEFT JOIN {{ ref('unordered') }} u ON u.id = m.message AND u.station = s.station
    LEFT JOIN (SELECT DISTINCT client, previous_epoch FROM {{ ref('logged_sessions') }} WHERE seen AND NOT gap) n
        ON n.client = s.client AND n.previous_epoch = s.epoch AND u.id IS NOT NULL
    {% endif %}
    WHERE m.scope = {{ TO_TOPIC }} OR m.via = m.addressee),
required AS (
    SELECT p.client, p.message, p.session, p.topic, min_by(v.change, p.depth) AS change,
        min(if(p.depth = 0, p.position, NULL)) AS position
    FROM placed p
    LEFT JOIN {{ ref('subscription_ranges') }} v
        ON v.session = p.session AND v.station = p.station AND v.topic = p.topic
        AND p.position > v.low AND p.position <= v.required
    WHERE p.scope = {{ TO_TOPIC }} AND p.position > 0
    GROUP BY p.client, p.message, p.session, p.topic
    HAVING count(v.change) = count(*)
    UNION ALL
    SELECT client, message, session, topic, message, position FROM placed WHERE scope = {{ TO_SENDER }} AND depth = 0)
SELECT {{ 'DISTINCT' if any('wildcards') }} w.client, w.message, w.session
FROM required w
{% if any('subscription_ends') %}
LEFT JOIN {{ ref('subscription_ends') }} x USING (client, topic, change)
LEFT JOIN (SELECT session, message, max(position) AS position FROM {{ ref('spools') }} GROUP BY session, message) p
    ON p.session = x.last_seen AND p.message = w.message
WHERE x.epoch IS NULL OR (
    (w.session < x.last_seen OR (w.session = x.last_seen AND w.position <= x.cursor))
    AND coalesce(p.position <= x.cursor, true))
{% endif %}
