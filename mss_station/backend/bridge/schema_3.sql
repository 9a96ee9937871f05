-- Revision 3 of the bridge's schema, a stored format. It lets workers take senders in turn and send to a list of
-- hosts, and changes only functions.
--
-- The heads (see schema_1.sql) form a queue of senders. A sender's place is the time since which it has been ready: the
-- retry_at of its first head, or else the arrival of that head's row. A fair claim sets retry_at to the present, which
-- moves the sender to the back without delaying it. A sender without waiting rows has no head, and so leaves no state.

-- Claim the first row of up to n senders, in the queue's order, and say of each whether an earlier claim was rolled back.
CREATE FUNCTION roamcast.claim_fair_traced(n integer) RETURNS TABLE (entry roamcast.inbox, was_abandoned boolean)
LANGUAGE plpgsql SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    moment CONSTANT timestamptz := clock_timestamp();
    -- Each kind of head has its own index. The loop merges the two, and reads only as far as it must.
    arrivals refcursor;
    requeues refcursor;
    arrived record;
    requeued record;
    head record;
    chosen bigint;
BEGIN
    IF n IS NULL OR n NOT BETWEEN 1 AND 10000 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'claim_fair(n): n must be from 1 to 10000';
    END IF;
    IF current_setting('transaction_isolation') NOT IN ('read committed', 'read uncommitted') THEN
        RAISE feature_not_supported USING MESSAGE = 'claim_fair(n) must see rows that arrive during its transaction; '
            'use BEGIN ISOLATION LEVEL READ COMMITTED';
    END IF;
    OPEN arrivals NO SCROLL FOR
        SELECT h.*, coalesce((SELECT received_at FROM roamcast.inbox WHERE id = h.id), '-infinity') AS ready_at
        FROM roamcast.heads AS h WHERE retry_at IS NULL ORDER BY id + 0;
    OPEN requeues NO SCROLL FOR
        SELECT *, retry_at AS ready_at FROM roamcast.heads WHERE retry_at <= moment ORDER BY retry_at;
    FETCH arrivals INTO arrived;
    FETCH requeues INTO requeued;
    WHILE n > 0 AND coalesce(arrived.id, requeued.id) IS NOT NULL LOOP
        -- An arrival lies in the future if the server's clock has been set back.
        IF requeued.id IS NULL OR arrived.ready_at <= requeued.ready_at OR arrived.ready_at > clock_timestamp() THEN
            head := arrived;
            FETCH arrivals INTO arrived;
        ELSE
            head := requeued;
            FETCH requeues INTO requeued;
        END IF;
        -- Hold the sender, unless this is not its first head, or it has had a turn since the cursors were opened.
        PERFORM FROM roamcast.heads
        WHERE id = (SELECT min(id * 1) FROM roamcast.heads WHERE sender = head.sender)
            AND id * 1 = head.id AND retry_at IS NOT DISTINCT FROM head.retry_at
        FOR NO KEY UPDATE SKIP LOCKED;
        CONTINUE WHEN NOT FOUND;
        SELECT id, xmax <> '0' INTO chosen, was_abandoned FROM roamcast.inbox
        WHERE state = 'waiting' AND sender = head.sender AND id + 0 >= head.id AND coalesce(expires_at > moment, true)
        ORDER BY id + 0 LIMIT 1;
        UPDATE roamcast.inbox SET state = 'done', done_at = now()
        WHERE id = chosen AND state || '' = 'waiting' RETURNING * INTO entry;
        IF FOUND THEN
            RETURN NEXT;
            n := n - 1;
        END IF;
        PERFORM roamcast.move_head(head.sender, NULL, clock_timestamp());  -- It also marks the expired rows.
    END LOOP;
    CLOSE arrivals;
    CLOSE requeues;
END $$;

-- Return the first row of up to n senders, who take turns, and mark the rows done in the caller's transaction.
CREATE FUNCTION roamcast.claim_fair(n integer DEFAULT 1) RETURNS SETOF roamcast.inbox LANGUAGE plpgsql AS $$
BEGIN
    RETURN QUERY SELECT (entry).* FROM roamcast.claim_fair_traced(n);
END $$;

-- Do as in revision 1, but when a row is set aside, leave its sender at the place that the claim has given it.
-- Otherwise a sender whose rows all fail would return to the front each time.
CREATE OR REPLACE FUNCTION roamcast.fail(
    id bigint, error text, attempts_max integer DEFAULT 8, delay interval DEFAULT NULL
) RETURNS text LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    failed record;
BEGIN
    UPDATE roamcast.inbox AS i
    SET attempts = i.attempts + 1, error = left(fail.error, 2000),
        state = CASE WHEN i.attempts + 1 >= attempts_max THEN 'failed' ELSE 'waiting' END,
        done_at = CASE WHEN i.attempts + 1 >= attempts_max THEN now() END
    WHERE i.id = fail.id AND i.state || '' = 'done' AND i.done_at = now()
    RETURNING i.sender, i.state, i.attempts INTO failed;
    IF NOT FOUND THEN
        RAISE invalid_parameter_value USING MESSAGE = format(
            'fail(%s): this transaction does not hold that row; take the savepoint after claim(n), '
            'and skip the later rows of a sender whose row has failed', fail.id);
    END IF;
    UPDATE roamcast.inbox AS i SET state = 'waiting', done_at = NULL
    WHERE i.state = 'done' AND i.done_at = now() AND i.sender = failed.sender AND i.id + 0 > fail.id;
    delay := coalesce(delay, make_interval(secs => 2 ^ least(failed.attempts - 1, 8)));
    PERFORM roamcast.move_head(failed.sender, fail.id,
        CASE WHEN failed.state = 'waiting' THEN clock_timestamp() + delay
        ELSE (SELECT retry_at FROM roamcast.heads
              WHERE sender = failed.sender AND retry_at + interval '0' <= clock_timestamp() LIMIT 1) END);
    RETURN failed.state;
END $$;

-- Insert an outbox row for each distinct recipient, and return the id for each element. NULL counts as an empty array,
-- because array_agg returns it for no rows. The name is not `send`, or calls with untyped literals would be ambiguous.
CREATE FUNCTION roamcast.send_each(
    recipients text[], body text DEFAULT '', in_reply_to text DEFAULT NULL, headers jsonb DEFAULT NULL,
    ttl interval DEFAULT NULL
) RETURNS bigint[] LANGUAGE plpgsql AS $$
DECLARE
    data CONSTANT bytea := convert_to(body, 'UTF8');
    ids jsonb;
BEGIN
    IF EXISTS (SELECT FROM unnest(recipients) AS name WHERE name IS NULL OR name = '*') THEN
        RAISE invalid_parameter_value USING MESSAGE =
            'send_each(recipients): each element must be the name of one host, not NULL or *';
    END IF;
    WITH added AS (
        INSERT INTO roamcast.outbox (recipient, body, in_reply_to, headers, ttl)
        SELECT name, data, in_reply_to, headers, ttl FROM unnest(recipients) WITH ORDINALITY AS listed (name, place)
        GROUP BY name ORDER BY min(place) RETURNING recipient, id)
    SELECT jsonb_object_agg(recipient, id) INTO ids FROM added;
    RETURN ARRAY(
        SELECT (ids -> name)::bigint FROM unnest(recipients) WITH ORDINALITY AS listed (name, place) ORDER BY place);
END $$;

-- The database's default privileges may differ. These functions run with the caller's rights on the tables.
GRANT EXECUTE ON FUNCTION roamcast.claim_fair_traced, roamcast.claim_fair, roamcast.send_each TO PUBLIC;
