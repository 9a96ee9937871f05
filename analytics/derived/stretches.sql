-- The comparison of what the stations sent with what they owed (docs/internals/delivery-log.md, "Counts").
--
-- A stretch is the positions that one `ack` event newly acknowledges. The event has the number and the digest of the
-- entries that the station had put into frames there. `claims` derives the same from the order and the subscriptions.
-- A delivery is counted if the two agree, and is otherwise inferred.

-- view ended_sessions
-- One row for each session with an `unacked` event, with how far it is `acked` by all evidence. The carried event has a
-- higher `cursor` than the one that is read again.
SELECT s.client, s.acked, s.reported, s.left_at, u.*
FROM (
    SELECT *, row_number() OVER (PARTITION BY host, incarnation, epoch, station ORDER BY cursor DESC, seg DESC) AS turn
    FROM {{ ref('unacked_events') }}) u
JOIN {{ ref('clients') }} c ON c.host = u.host AND c.incarnation = u.incarnation
JOIN {{ ref('sessions') }} s ON s.client = c.client AND s.epoch = u.epoch AND s.station = u.station
WHERE u.turn = 1

-- table final_stretches if any('unacked_events')
-- One row for each ended session of which a later HELLO or resume token reports further positions. They form a stretch,
-- which belongs to the day of the last evidence for it (`wall`). The frames beyond it may never have arrived.
-- A host that has expired on an earlier day has no such stretch, because the state no longer has what it was owed.
WITH discarded AS (
    SELECT n.client, n.previous_epoch AS epoch
    FROM {{ ref('logged_sessions') }} n
    JOIN {{ ref('logged_sessions') }} s ON s.client = n.client AND s.epoch = n.previous_epoch
    SEMI JOIN {{ ref('member_events') }} m
        ON m.host = n.host AND m.what = {{ EXPIRED }} AND m.wall >= s.wall AND m.wall < {{ unaudited_from }}
    WHERE n.gap),
reached AS (
    SELECT u.client, u.epoch, u.station, u.cursor AS low, least(u.last, u.acked) AS high, u.last, u.entries,
        greatest(u.wall, u.left_at, a.wall, if(u.acked > u.reported, min(n.wall), 0)) AS wall, u.seg, u.off
    FROM {{ ref('ended_sessions') }} u
    ANTI JOIN discarded d ON d.client = u.client AND d.epoch = u.epoch
    LEFT JOIN {{ ref('acks') }} a ON a.client = u.client AND a.epoch = u.epoch AND a.cursor = u.reported
    LEFT JOIN {{ ref('acks') }} n ON n.client = u.client AND n.epoch > u.epoch AND n.cursor <= 0
    WHERE u.cursor < least(u.last, u.acked)
    GROUP BY u.client, u.epoch, u.station, u.cursor, u.last, u.acked, u.reported, u.entries, u.wall, u.left_at, a.wall,
        u.seg, u.off)
SELECT client, epoch, station, low, high, count(term) AS count,
    CAST(coalesce(sum(term), 0) % {{ DIGEST_MODULUS }} AS BIGINT) AS digest, wall, seg, off
FROM reached LEFT JOIN (
    SELECT client, epoch, seg, off, pair_value AS term FROM {{ pairs('reached', 'entries') }} p
    WHERE last - pair_slot BETWEEN low + 1 AND high) terms USING (client, epoch, seg, off)
WHERE wall >= {{ unaudited_from }}
GROUP BY client, epoch, station, low, high, wall, seg, off

-- view stretches
-- One row for each stretch that this night compares, with the positions above `low`, up to and including `high`.
SELECT client, epoch, station, cursor - span AS low, cursor AS high, count, digest, wall, seg, off
FROM {{ ref('ack_events') }} JOIN {{ ref('clients') }} USING (host, incarnation)
WHERE {{ is_compared() }}
{% if any('final_stretches') %}UNION ALL SELECT * FROM {{ ref('final_stretches') }}{% endif %}

-- view stretch_claims
-- One row for each claim within a stretch, which ends at the position `high`, with its part of the digest.
SELECT client, epoch, station, stretch_end AS high, position, place, id, message,
    {{ entry_hash('position', 'id') }} AS digest
FROM {{ ref('claims') }} WHERE stretch_end IS NOT NULL

-- table differing_sessions if any('ack_events') or any('final_stretches')
-- One row for each session in which the sums over all stretches differ from those of their claims. Deliveries are thus
-- summed up where they are stored, and only these sessions are compared stretch by stretch.
SELECT client, epoch, station
FROM (
    SELECT client, epoch, station, 1 AS count, digest FROM {{ ref('stretch_claims') }}
    UNION ALL
    SELECT client, epoch, station, -count, -digest FROM {{ ref('stretches') }})
GROUP BY client, epoch, station
HAVING sum(count) <> 0 OR sum(digest) % {{ DIGEST_MODULUS }} <> 0

-- view lost_bodies
-- One row for each direct message that a station has skipped because its body was lost with its origin, and each client
-- of its recipient. The client `is_notified` if it has had the notice of a gap since the message was sent.
SELECT e.station, x.id, c.client, count(g.client) > 0 AS is_notified
FROM {{ ref('body_lost_events') }} e
JOIN {{ ref('known_entries') }} x ON x.id = {{ id('e.slot', 'e.n') }} AND x.scope = {{ TO_HOST }}
JOIN {{ ref('clients') }} c ON c.host = x.target
LEFT JOIN {{ ref('logged_sessions') }} g ON g.client = c.client AND g.gap AND g.seen AND g.wall >= x.wall - {{ margin }}
WHERE {{ among('e.slot', cuts) if lost else 'false' }}
GROUP BY e.station, x.id, c.client

-- table differing_claims
-- One row for each row of `stretch_claims` in those sessions. It `is_omissible` if the station need not have kept the
-- message: it is contested, its body is lost and the host notified, or the host's earlier device has acknowledged it.
-- That acknowledgement may reach the station after it has logged the new device's base. It `may_lack_body` if the
-- station has logged that loss, or if a gap in the station's log may hide that event.
{% set has_lost_bodies = any('body_lost_events') %}
SELECT c.*, {{ 'b.id IS NOT NULL' if has_lost_bodies else 'false' }}
        {{ 'OR x.id IS NOT NULL' if lost and gap_ends }} AS may_lack_body,
    a.id IS NOT NULL OR i.client IS NOT NULL
        {{ 'OR coalesce(b.is_notified, false)' if has_lost_bodies }} AS is_omissible
FROM {{ ref('stretch_claims') }} c
SEMI JOIN {{ ref('differing_sessions') }} d ON d.client = c.client AND d.epoch = c.epoch AND d.station = c.station
LEFT JOIN {{ ref('aliases') }} a ON a.id = c.id AND a.is_contested
{% if has_lost_bodies %}
LEFT JOIN {{ ref('lost_bodies') }} b ON b.station = c.station AND b.id = c.id AND b.client = c.client
{% endif %}
{% if lost and gap_ends %}
LEFT JOIN {{ ref('known_entries') }} x ON x.id = c.id AND {{ may_hide_lost_body('c.station', 'x') }}
{% endif %}
LEFT JOIN (
    SELECT DISTINCT client, message
    FROM {{ ref('inherited_messages') }} SEMI JOIN {{ ref('differing_sessions') }} USING (client)) i
    ON i.client = c.client AND i.message = c.message

-- table stretch_differences if any('differing_sessions')
-- One row for each stretch in which the station `sent` other entries than it `owed`. `lacking_digest` is the difference
-- of the digests. A session whose start is in no log has no claims and no rows; unchecked.sql reports it.
--
-- A stretch `was_reported` if the host's next session reported its positions before midnight, so that an earlier night
-- has settled them. It `may_lack_claims` if the station need not have sent some of them.
WITH owed AS (
    SELECT client, epoch, station, high, count(*) AS count, sum(digest) % {{ DIGEST_MODULUS }} AS digest,
        bool_or(is_omissible OR may_lack_body) AS may_lack_claims
    FROM {{ ref('differing_claims') }}
    GROUP BY client, epoch, station, high),
reported AS (
    SELECT client, epoch, max(cursor) AS cursor
    FROM {{ ref('acks') }} SEMI JOIN {{ ref('differing_sessions') }} USING (client, epoch)
    WHERE wall < {{ unaudited_from }}
    GROUP BY client, epoch)
SELECT t.client, t.epoch, t.station, t.low, t.high, t.wall, t.count AS sent, coalesce(o.count, 0) AS owed,
    CAST((coalesce(o.digest, 0) - t.digest + {{ DIGEST_MODULUS }}) % {{ DIGEST_MODULUS }} AS BIGINT) AS lacking_digest,
    coalesce(t.low < r.cursor OR (s.left_at > 0 AND s.left_at < {{ unaudited_from }}), false) AS was_reported,
    coalesce(o.may_lack_claims, false) AS may_lack_claims
FROM {{ ref('stretches') }} t
SEMI JOIN {{ ref('differing_sessions') }} d ON d.client = t.client AND d.epoch = t.epoch AND d.station = t.station
JOIN {{ ref('sessions') }} s ON s.client = t.client AND s.epoch = t.epoch AND s.station = t.station
LEFT JOIN owed o ON o.client = t.client AND o.epoch = t.epoch AND o.station = t.station AND o.high = t.high
LEFT JOIN reported r ON r.client = t.client AND r.epoch = t.epoch
WHERE t.count <> coalesce(o.count, 0) OR t.digest <> coalesce(o.digest, 0)

-- table optional_surpluses if any('stretch_differences', 'sent > owed') and any('subscription_ends')
-- One row for each stretch whose surplus may consist of optional messages, with the `reason`:
-- - 'subscription_contested': another station refused the SUB, so its messages are allowed but not required.
-- - 'subscription_ended': the same holds for the messages that were in flight when a subscription ended.
--
-- The surplus must come from the stretch's `unowed` entries on those topics: messages, and the host's own changes, up to
-- the `last` position that can have been in flight. If these are all known, there must be enough, and the digest must
-- fit if the surplus is one of them or all of them. Other subsets are not tried. If the night's logs lack some of these
-- entries, any surplus is accepted. An accepted surplus could hide an omission, so the stretch counts as inferred.
WITH affected AS (
    SELECT d.*, x.topic, x.epoch = 0 AS is_contested,
        if(x.final_epoch = d.epoch, x.last, {{ NEVER }}) AS last,
        -- A spool's entries, at the positions below 0, are in no order.
        coalesce(d.low >= -1 AND greatest(d.low + 1, 1) >= e.lowest AND d.high <= e.highest AND NOT e.has_gaps, false)
            AND NOT d.was_reported AND NOT d.may_lack_claims AS is_known
    FROM {{ ref('stretch_differences') }} d
    JOIN (SELECT * FROM {{ ref('subscription_ends') }} JOIN {{ ref('changes') }} USING (client, topic, change)) x
        ON x.client = d.client
        AND greatest({{ place('x.epoch', 'x.cursor') }}, x.place) < {{ place('d.epoch', 'd.high') }}
        AND {{ place('d.epoch', 'd.low') }} < coalesce({{ place('x.final_epoch', 'x.last') }}, {{ NEVER }})
    LEFT JOIN {{ ref('order_extents') }} e ON e.station = d.station
    WHERE d.sent > d.owed),
unowed AS (
    SELECT DISTINCT a.client, a.epoch, a.station, a.high, o.position, {{ entry_hash('o.position', 'o.id') }} AS digest
    FROM affected a
    JOIN {{ with_via(ref('order_rows'), 'addressee', any('wildcards')) }} o
        ON o.station = a.station AND o.via = a.topic AND o.position > a.low AND o.position <= least(a.high, a.last)
    JOIN {{ ref('clients') }} h ON h.client = a.client AND ({{ among('o.kind', PUBLISHED_KINDS) }} OR o.host = h.host)
    ANTI JOIN {{ ref('differing_claims') }} c ON c.client = a.client AND c.epoch = a.epoch AND c.position = o.position),
surpluses AS (
    SELECT client, epoch, station, high, sent - owed AS surplus, lacking_digest, is_known,
        if(bool_or(is_contested), 'subscription_contested', 'subscription_ended') AS reason
    FROM affected GROUP BY ALL)
SELECT client, epoch, station, high, reason
FROM surpluses LEFT JOIN unowed USING (client, epoch, station, high)
GROUP BY client, epoch, station, high, reason, surplus, lacking_digest, is_known
HAVING NOT is_known OR CASE
    WHEN surplus > count(digest) THEN false
    WHEN surplus = count(digest) THEN (sum(digest) + lacking_digest) % {{ DIGEST_MODULUS }} = 0
    WHEN surplus = 1 THEN bool_or((digest + lacking_digest) % {{ DIGEST_MODULUS }} = 0)
    ELSE true
END

-- table differing_stretches if any('stretch_differences')
-- One row for each row of `stretch_differences`, with the `reason` for which its deliveries are inferred.
--
-- The reason is null if the stretch lacks exactly its omissible messages up to the position `omitted_until`, so that
-- the count confirms the others. A surplus has the reason of `optional_surpluses`, or 'no_count' if the stretch
-- `was_reported`. Any other difference is a 'mismatch'.
WITH omissible AS (
    SELECT client, epoch, high, position, count(*) OVER earlier AS count,
        sum(digest) OVER earlier % {{ DIGEST_MODULUS }} AS digest
    FROM {{ ref('differing_claims') }} WHERE is_omissible
    WINDOW earlier AS (PARTITION BY client, epoch, high ORDER BY position ROWS UNBOUNDED PRECEDING))
SELECT d.client, d.epoch, d.station, d.low, d.high, d.wall, d.sent, d.owed, d.lacking_digest,
    max(m.position) AS omitted_until,
    CASE
        WHEN max(m.position) IS NOT NULL THEN NULL
        WHEN d.sent <= d.owed THEN 'mismatch'
        {% if any('optional_surpluses') %}WHEN min(x.reason) IS NOT NULL THEN min(x.reason){% endif %}
        WHEN bool_or(d.was_reported) THEN 'no_count'
        ELSE 'mismatch'
    END AS reason
FROM {{ ref('stretch_differences') }} d
LEFT JOIN omissible m ON m.client = d.client AND m.epoch = d.epoch AND m.high = d.high
    AND m.count = d.owed - d.sent AND m.digest = d.lacking_digest
{% if any('optional_surpluses') %}
LEFT JOIN {{ ref('optional_surpluses') }} x
    ON x.client = d.client AND x.epoch = d.epoch AND x.station = d.station AND x.high = d.high
{% endif %}
GROUP BY d.client, d.epoch, d.station, d.low, d.high, d.wall, d.sent, d.owed, d.lacking_digest

-- table unsent_claims if any('differing_stretches', 'sent < owed')
-- One row for each claim that is known not to have been sent, and so is no delivery. The digests identify it if its
-- stretch lacks all claims, only this one, or only the first omissible ones.
SELECT c.client, c.epoch, c.station, c.high, c.position, c.place, c.id
FROM {{ ref('differing_claims') }} c
JOIN {{ ref('differing_stretches') }} d
    ON d.client = c.client AND d.epoch = c.epoch AND d.station = c.station AND d.high = c.high
WHERE d.sent = 0 OR (d.sent = d.owed - 1 AND c.digest = d.lacking_digest)
    OR (c.is_omissible AND c.position <= d.omitted_until)

-- view inferred_claims
-- One row for each of the day's deliveries that no count confirms, with the `reason`. That is its stretch's reason, or
-- 'older_station' if the station's release logs no counts, or 'no_count' if it is in no stretch.
-- In the log of a later release, only the acknowledgement of a session's opening has a `span` of 0.
SELECT c.client, c.epoch, c.station, c.position, c.id, c.stretch_end, c.message_count,
    if(c.position <= o.cursor, 'older_station', 'no_count') AS reason
FROM {{ ref('counted_claims') }} c
LEFT JOIN (
    SELECT client, epoch, max(cursor) AS cursor
    FROM {{ ref('ack_events') }} JOIN {{ ref('clients') }} USING (host, incarnation)
    WHERE span = 0 AND seg > 0 GROUP BY client, epoch) o ON o.client = c.client AND o.epoch = c.epoch
WHERE c.stretch_end IS NULL AND NOT c.is_expired
{% if any('differing_stretches') %}
UNION ALL
SELECT c.client, c.epoch, c.station, c.position, c.id, c.stretch_end, c.message_count, d.reason
FROM {{ ref('counted_claims') }} c
JOIN {{ ref('differing_stretches') }} d
    ON d.client = c.client AND d.epoch = c.epoch AND d.station = c.station AND d.high = c.stretch_end
WHERE NOT c.is_expired AND d.reason IS NOT NULL
{% endif %}

-- table inferred_totals
-- One row for each session, stretch and reason, with the `count` of those deliveries. The ones that no journal shows are
-- `unchecked`, and have the positions `low` to `high`.
SELECT client, epoch, reason, {{ total() }} AS count, {{ total('unshown IS NOT NULL') }} AS unchecked,
    min(unshown) AS low, max(unshown) AS high
FROM (
    SELECT *, {{ 'if(j.id IS NULL, position, NULL)' if any('journals') else 'position' }} AS unshown
    FROM {{ ref('inferred_claims') }}
    {% if any('journals') %}
    LEFT JOIN (SELECT DISTINCT client, id FROM {{ ref('journal_rows') }} WHERE acked) j USING (client, id)
    {% endif %})
GROUP BY client, epoch, stretch_end, reason

-- query inferred_counts if any('inferred_totals')
-- One row for each reason for which some of the day's deliveries are inferred.
SELECT reason, CAST(sum(count) AS BIGINT) AS count FROM {{ ref('inferred_totals') }} GROUP BY reason ORDER BY reason

-- table unchecked_ranges if any('inferred_totals') or any('exposed_clients')
-- One row for each range of a session's positions, `low` to `high`, with the day's `unchecked` deliveries: neither a
-- count nor a journal confirms them, or they overlap a gap.
SELECT client, epoch, low, high, reason, unchecked FROM {{ ref('inferred_totals') }} WHERE unchecked > 0
{% if any('exposed_clients') %}
UNION ALL
SELECT c.client, c.epoch, min(c.position), max(c.position), 'gap', {{ total() }}
FROM {{ ref('counted_claims') }} c
SEMI JOIN {{ ref('overlapping_claims') }} o
    ON o.client = c.client AND o.epoch = c.epoch AND o.position = c.position AND o.is_unchecked
ANTI JOIN {{ ref('inferred_claims') }} i ON i.client = c.client AND i.epoch = c.epoch AND i.position = c.position
WHERE NOT c.is_expired
GROUP BY c.client, c.epoch
{% endif %}

-- query unchecked_counts if any('unchecked_ranges')
-- One row for each client and reason, with the number of those deliveries.
SELECT client, reason, CAST(sum(unchecked) AS BIGINT) AS unchecked FROM {{ ref('unchecked_ranges') }} GROUP BY client, reason
