-- Checks that a station has sent what it owed, by the counts in its `ack` events (see derived/stretches.sql).

-- view mismatched_counts if any('differing_stretches')
-- One row for each stretch with a difference that nothing explains, from `other_place` to `place`.
SELECT *, low + 1 AS first_position, {{ place('epoch', 'low + 1') }} AS other_place, {{ place('epoch', 'high') }} AS place
FROM {{ ref('differing_stretches') }} WHERE reason = 'mismatch'

-- check not_sent if any('differing_stretches', 'sent < owed')
-- says station {station} left out {what} in session {epoch} of host {host}{remark}
-- Finds a lost message: a station left it out of its frames, and the host acknowledged past it. There is a row for
-- each message that the digest identifies, and otherwise one for the stretch, in which a pack counts once.
--
-- The finding is undecided if omissible messages can account for it. So can a lost body whose host has yet to be
-- notified of a gap, or whose `body_lost` event may be in a missing segment.
-- Example: station 1 has m1, m2 and m3 for bob, and its frame has only m1 and m3.
WITH omissible AS (
    SELECT c.client, c.epoch, c.high, u.position, count(*) AS count, bool_and(c.is_omissible) AS is_omissible
    FROM {{ ref('differing_claims') }} c
    JOIN {{ ref('mismatched_counts') }} d ON d.client = c.client AND d.epoch = c.epoch AND d.high = c.high
    LEFT JOIN {{ ref('unsent_claims') }} u ON u.client = c.client AND u.place = c.place
    WHERE c.is_omissible OR c.may_lack_body
    GROUP BY c.client, c.epoch, c.high, u.position)
SELECT *, if(excused >= lacking, 'undecided', 'violation') AS severity, coalesce(message_count, lacking) AS count,
    if(excused >= lacking, concat(', perhaps because ',
        if(is_omissible, 'of a refusal at another station, a lost body or a delivery to an earlier device',
            'a body was lost with its station')), '') AS remark
FROM (
    SELECT d.client, d.station, d.epoch, d.wall, u.id AS message,
        coalesce(u.place, d.other_place) AS other_place, coalesce(u.place, d.place) AS place,
        if(u.id IS NULL, d.owed - d.sent, 1) AS lacking, u.message_count, o.count AS excused, o.is_omissible,
        if(u.id IS NULL,
            concat(d.owed - d.sent, ' of the ', d.owed, ' messages{{ ' or packs' if any('packs') }} at positions ',
                d.first_position, ' to ', d.high),
            concat('message ', {{ slot_of('u.id') }}, ':', {{ n_of('u.id') }}, ' at position ', u.position)) AS what
    FROM {{ ref('mismatched_counts') }} d
    LEFT JOIN {{ with_counts(ref('unsent_claims'), 'id') }} u
        ON u.client = d.client AND u.epoch = d.epoch AND u.high = d.high
    LEFT JOIN omissible o ON o.client = d.client AND o.epoch = d.epoch AND o.high = d.high
        AND o.position IS NOT DISTINCT FROM u.position
    WHERE d.sent < d.owed)

-- check sent_other if any('differing_stretches')
-- says station {station} sent host {host} other messages than it owed, or in another order, at positions {first_position} to {high} in session {epoch}
-- Finds a stretch with as many entries as were owed, but with another digest.
-- Example: station 1 orders m1 before m2, and its frame for bob has m2 before m1.
SELECT * FROM {{ ref('mismatched_counts') }} WHERE sent = owed

-- check sent_extra if any('differing_stretches')
-- says station {station} sent host {host} more messages than it owed, {sent} instead of {owed}, at positions {first_position} to {high} in session {epoch}
-- Finds a stretch with more entries than were owed. It is undecided, because the station may be right, and the audit
-- may have overlooked a subscription or a message.
-- Example: station 1 owes bob m1, and its frames have m1 twice.
SELECT 'undecided' AS severity, * FROM {{ ref('mismatched_counts') }} WHERE sent > owed
