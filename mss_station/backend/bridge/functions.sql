-- The functions of the bridge's schema. Every migration applies this file, so a change here needs a new revision.
-- The bridge puts the name from --schema in place of each qualifier.
--
-- The functions precede the later revisions' tables, whose triggers and defaults call them, so their bodies cannot be
-- checked yet. A replaced function keeps its grants, and those of a new one belong in its revision's file.
SET LOCAL check_function_bodies = off;

-- == Claims ==
--
-- A queue is empty at one moment and long at the next, so its statistics mislead the planner. Each query can therefore
-- use only the index that is meant for it: "id + 0" excludes the primary key, and "id * 1" and "state || ''" exclude
-- every index on that column.

-- Return a body as text, or NULL if it is not UTF-8 or contains NUL.
CREATE OR REPLACE FUNCTION roamcast.utf8(body bytea) RETURNS text LANGUAGE plpgsql IMMUTABLE STRICT AS $$
BEGIN
    RETURN convert_from(body, 'UTF8');
EXCEPTION WHEN character_not_in_repertoire OR untranslatable_character THEN
    RETURN NULL;
END $$;

-- Replace the heads of a sender whom the caller holds by one at its first waiting row that has not expired.
CREATE OR REPLACE FUNCTION roamcast.move_head(who text, lowest bigint, due timestamptz) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    moment CONSTANT timestamptz := clock_timestamp();
    head record;
BEGIN
    WITH old AS (DELETE FROM roamcast.heads WHERE sender = who RETURNING id)
    SELECT least(min(id), lowest) INTO lowest FROM old;
    LOOP
        SELECT id, expires_at INTO head FROM roamcast.inbox
        WHERE state = 'waiting' AND sender = who AND id + 0 >= lowest ORDER BY id + 0 LIMIT 1;
        EXIT WHEN NOT FOUND;
        IF head.expires_at IS NULL OR head.expires_at > moment THEN
            INSERT INTO roamcast.heads VALUES (head.id, who, due) ON CONFLICT DO NOTHING;
            EXIT;
        END IF;
        UPDATE roamcast.inbox SET state = 'expired', done_at = now() WHERE id = head.id;
        lowest := head.id + 1;
    END LOOP;
END $$;

-- Claim up to n rows, and say of each whether an earlier claim was rolled back.
CREATE OR REPLACE FUNCTION roamcast.claim_traced(n integer) RETURNS TABLE (entry roamcast.inbox, was_abandoned boolean) LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    moment CONSTANT timestamptz := clock_timestamp();
    horizon bigint;  -- Rows that arrive during the call are left alone, or they could overtake one another.
    due text[];
    passed bigint := 0;
    held text[];
    chosen bigint[];
    abandoned bigint[];
    who text;
    head bigint;
    has_returned boolean;
BEGIN
    IF n IS NULL OR n NOT BETWEEN 1 AND 10000 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'claim(n): n must be from 1 to 10000';
    END IF;
    IF current_setting('transaction_isolation') NOT IN ('read committed', 'read uncommitted') THEN
        RAISE feature_not_supported USING MESSAGE = 'claim(n) must see rows that arrive during its transaction; '
            'use BEGIN ISOLATION LEVEL READ COMMITTED';
    END IF;
    SELECT max(id) INTO horizon FROM roamcast.inbox;
    due := ARRAY(SELECT sender FROM roamcast.heads WHERE retry_at <= moment ORDER BY retry_at LIMIT n + 100);
    LOOP
        held := '{}';
        chosen := '{}';
        LOOP
            IF due <> '{}' THEN
                who := due[1];
                due := due[2:];
            ELSE
                SELECT id, sender INTO head, who FROM roamcast.heads
                WHERE retry_at IS NULL AND id + 0 > passed AND id + 0 <= coalesce(chosen[n], horizon)
                ORDER BY id + 0 LIMIT 1;
                EXIT WHEN NOT FOUND;
                passed := head;
            END IF;
            CONTINUE WHEN who = ANY (held);
            SELECT id INTO head FROM roamcast.heads
            WHERE id = (SELECT min(id * 1) FROM roamcast.heads WHERE sender = who)
                AND id * 1 <= coalesce(chosen[n], horizon) AND coalesce(retry_at, moment) <= moment
            FOR NO KEY UPDATE SKIP LOCKED;
            CONTINUE WHEN NOT FOUND;
            held := held || who;
            chosen := ARRAY(
                SELECT unnest(chosen)
                UNION ALL (
                    SELECT id FROM roamcast.inbox
                    WHERE state = 'waiting' AND sender = who AND id + 0 BETWEEN head AND coalesce(chosen[n], horizon)
                    ORDER BY id + 0 LIMIT n)
                ORDER BY 1 LIMIT n);
        END LOOP;
        EXIT WHEN held = '{}';
        abandoned := ARRAY(SELECT id FROM roamcast.inbox WHERE id = ANY (chosen) AND xmax <> '0');
        RETURN QUERY
            WITH taken AS (
                UPDATE roamcast.inbox AS i
                SET state = CASE WHEN expires_at <= moment THEN 'expired' ELSE 'done' END, done_at = now()
                WHERE id = ANY (chosen) AND state || '' = 'waiting' RETURNING i, id, state)
            SELECT i, id = ANY (abandoned) FROM taken WHERE state = 'done' ORDER BY id;
        has_returned := FOUND;  -- If not, all had expired.
        PERFORM roamcast.move_head(sender, NULL, NULL) FROM unnest(held) AS sender;
        EXIT WHEN has_returned;
    END LOOP;
END $$;

-- Return up to n rows in the order of their ids, and mark them done in the caller's transaction.
CREATE OR REPLACE FUNCTION roamcast.claim(n integer DEFAULT 1) RETURNS SETOF roamcast.inbox LANGUAGE plpgsql AS $$
BEGIN
    RETURN QUERY SELECT (entry).* FROM roamcast.claim_traced(n);
END $$;

-- Undo the claim of a row and of its sender's later rows. Delay the row, or set it aside. Return its new state.
-- When a row is set aside, its sender keeps the place that the claim has given it. Otherwise a sender whose rows all
-- fail would return to the front each time.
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

-- Let a row that was set aside wait again. Return whether it was set aside.
CREATE OR REPLACE FUNCTION roamcast.retry(id bigint) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    who text;
BEGIN
    UPDATE roamcast.inbox AS i SET state = 'waiting', done_at = NULL, attempts = 0
    WHERE i.id = retry.id AND i.state = 'failed' RETURNING i.sender INTO who;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    PERFORM FROM roamcast.heads WHERE sender = who FOR NO KEY UPDATE;
    INSERT INTO roamcast.heads VALUES (retry.id, who, NULL) ON CONFLICT DO NOTHING;
    RETURN true;
END $$;

-- == Fair claims ==
--
-- The heads (see schema_1.sql) form a queue of senders. A sender's place is the time since which it has been ready: the
-- retry_at of its first head, or else the arrival of that head's row. A fair claim sets retry_at to the present, which
-- moves the sender to the back without delaying it. A sender without waiting rows has no head, and so leaves no state.

-- Claim the first row of up to n senders, in the queue's order, and say of each whether an earlier claim was rolled back.
CREATE OR REPLACE FUNCTION roamcast.claim_fair_traced(n integer) RETURNS TABLE (entry roamcast.inbox, was_abandoned boolean)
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
CREATE OR REPLACE FUNCTION roamcast.claim_fair(n integer DEFAULT 1) RETURNS SETOF roamcast.inbox LANGUAGE plpgsql AS $$
BEGIN
    RETURN QUERY SELECT (entry).* FROM roamcast.claim_fair_traced(n);
END $$;

-- == Crashes of workers ==
--
-- A worker that dies cannot report it, and its writes are rolled back. But PostgreSQL leaves the number of a transaction
-- in the xmax of every row that it tried to change, and that trace costs a healthy worker nothing. It is read twice:
--
-- 1. If a waiting inbox row has an xmax, an earlier claim of it was rolled back. The row need not have been the cause.
--    The next worker gives it a crash mark, which is a row in the table `suspects`.
-- 2. A marked row is handled alone, in a transaction that first deletes its mark. If the mark has an xmax, such a
--    transaction did not commit. That counts as a crash of this row.
--
-- A lock also leaves an xmax, which at worst marks a healthy row. VACUUM FREEZE removes one, which at worst hides a crash.
--
-- In the names below, a "suspect" is a marked row, a "break" is a crash, and to "acquit" a row is to clear its mark.

-- This function and the next three run as their owner, so that workers need no right on suspects. Those that write
-- accept only a row that the caller has claimed.
CREATE OR REPLACE FUNCTION roamcast.is_suspect(wanted bigint) RETURNS boolean LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    RETURN EXISTS (SELECT FROM roamcast.suspects WHERE id = wanted);
END $$;

-- Mark rows. Also delete the marks of rows that have expired, or that a worker in SQL has finished.
CREATE OR REPLACE FUNCTION roamcast.suspect(ids bigint[]) RETURNS void LANGUAGE sql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    DELETE FROM roamcast.suspects WHERE id IN (
        SELECT id FROM roamcast.suspects AS s
        WHERE NOT EXISTS (SELECT FROM roamcast.inbox WHERE id = s.id AND (state = 'waiting' OR done_at = now()))
        FOR UPDATE SKIP LOCKED);
    INSERT INTO roamcast.suspects SELECT id FROM roamcast.inbox WHERE id = ANY (ids) AND done_at = now()
    ON CONFLICT DO NOTHING;
$$;

-- If a marked row has a crash that is not yet counted, count it and return the row's total. Otherwise return NULL.
CREATE OR REPLACE FUNCTION roamcast.count_break(wanted bigint) RETURNS integer LANGUAGE sql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    UPDATE roamcast.suspects SET breaks = breaks + 1
    WHERE id = wanted AND xmax <> '0' AND (SELECT done_at FROM roamcast.inbox WHERE id = wanted) = now()
    RETURNING breaks;
$$;

-- Clear a row's mark. If the caller's transaction does not commit, the mark stays, and its xmax shows the crash.
CREATE OR REPLACE FUNCTION roamcast.acquit(wanted bigint) RETURNS void LANGUAGE sql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    DELETE FROM roamcast.suspects WHERE id = wanted AND (SELECT done_at FROM roamcast.inbox WHERE id = wanted) = now();
$$;

-- == Outcomes ==
--
-- Outcomes have a queue of their own (see schema_5.sql), so a worker that knows only the inbox never takes one.

-- Claim up to n outcomes. Return their outbox rows, their attempts, and whether an earlier claim was rolled back.
-- The xmax shows that, as for the inbox. It equals the xmin if the row's writer had locked the previous version.
CREATE OR REPLACE FUNCTION roamcast.claim_outcomes_traced(n integer)
RETURNS TABLE (entry roamcast.outbox, attempts integer, was_abandoned boolean) LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    moment CONSTANT timestamptz := clock_timestamp();
    chosen bigint[];
    due record;
BEGIN
    IF n IS NULL OR n NOT BETWEEN 1 AND 10000 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'claim_outcomes(n): n must be from 1 to 10000';
    END IF;
    IF current_setting('transaction_isolation') NOT IN ('read committed', 'read uncommitted') THEN
        RAISE feature_not_supported USING MESSAGE = 'claim_outcomes(n) must see the claims of other workers; '
            'use BEGIN ISOLATION LEVEL READ COMMITTED';
    END IF;
    -- The join passes over a row that was deleted, or that row security hides from the caller.
    FOR due IN
        SELECT q.id, q.attempts, q.xmax <> '0' AND q.xmax <> q.xmin AS was_abandoned, found.entry
        FROM roamcast.outcomes AS q, LATERAL (
            SELECT o AS entry FROM roamcast.outbox AS o WHERE o.id = q.id AND o.outcome IS NOT NULL LIMIT 1) AS found
        WHERE q.state = 'waiting' AND q.due_at <= moment ORDER BY q.due_at, q.id + 0 LIMIT n FOR UPDATE OF q SKIP LOCKED
    LOOP
        chosen := array_append(chosen, due.id);
        entry := due.entry;
        attempts := due.attempts;
        was_abandoned := due.was_abandoned;
        IF entry.recipient IS NULL AND entry.topic IS NULL THEN
            entry.recipient := substring(entry.in_reply_to FROM '^(.+)/[0-9]+/[0-9]+$');
        END IF;
        RETURN NEXT;
    END LOOP;
    IF FOUND THEN
        UPDATE roamcast.outcomes SET state = 'done', due_at = now() WHERE id = ANY (chosen);
    END IF;
END $$;

-- Return up to n outbox rows whose outcome no worker has had, and mark those outcomes done in the caller's transaction.
CREATE OR REPLACE FUNCTION roamcast.claim_outcomes(n integer DEFAULT 1) RETURNS SETOF roamcast.outbox LANGUAGE plpgsql AS $$
BEGIN
    RETURN QUERY SELECT (entry).* FROM roamcast.claim_outcomes_traced(n);
END $$;

-- Undo the claim of an outcome. Delay it, or set it aside. Return its new state.
-- The row is replaced, because an update would pass the claim's lock on to the new version, as a trace of a crash.
CREATE OR REPLACE FUNCTION roamcast.fail_outcome(
    id bigint, error text, attempts_max integer DEFAULT 8, delay interval DEFAULT NULL
) RETURNS text LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    failed integer;
    next_state text;
BEGIN
    DELETE FROM roamcast.outcomes AS q WHERE q.id = fail_outcome.id AND q.state || '' = 'done' AND q.due_at = now()
    RETURNING q.attempts + 1 INTO failed;
    IF NOT FOUND THEN
        RAISE invalid_parameter_value USING MESSAGE = format(
            'fail_outcome(%s): this transaction does not hold that outcome; take the savepoint after claim_outcomes(n)',
            fail_outcome.id);
    END IF;
    next_state := CASE WHEN failed >= attempts_max THEN 'failed' ELSE 'waiting' END;
    delay := CASE WHEN next_state = 'failed' THEN '0' ELSE coalesce(delay, make_interval(secs => 2 ^ least(failed - 1, 8))) END;
    INSERT INTO roamcast.outcomes (id, state, due_at, attempts, error)
    VALUES (fail_outcome.id, next_state, clock_timestamp() + delay, failed, left(fail_outcome.error, 2000));
    RETURN next_state;
END $$;

-- Let an outcome that was set aside wait again. Return whether it was set aside.
CREATE OR REPLACE FUNCTION roamcast.retry_outcome(id bigint) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    UPDATE roamcast.outcomes AS q SET state = 'waiting', due_at = now(), attempts = 0
    WHERE q.id = retry_outcome.id AND q.state || '' = 'failed';
    RETURN FOUND;
END $$;

-- == Sending ==
--
-- A role may have rights on only some columns of the outbox, and a statement needs them for each column that it names.
-- So the functions that applications call pass the rows without `confirm` on to functions that do not name it.

-- Insert an outbox row whose body is text, and return its id.
CREATE OR REPLACE FUNCTION roamcast.send(
    recipient text DEFAULT NULL, body text DEFAULT '', topic text DEFAULT NULL, in_reply_to text DEFAULT NULL,
    headers jsonb DEFAULT NULL, retain boolean DEFAULT false, ttl interval DEFAULT NULL, confirm boolean DEFAULT false
) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    added bigint;
BEGIN
    IF confirm IS NOT TRUE THEN
        RETURN roamcast.send_unconfirmed(recipient, body, topic, in_reply_to, headers, retain, ttl);
    END IF;
    INSERT INTO roamcast.outbox (recipient, body, topic, in_reply_to, headers, retain, ttl, confirm)
    VALUES (recipient, convert_to(body, 'UTF8'), topic, in_reply_to, headers, retain, ttl, true) RETURNING id INTO added;
    RETURN added;
END $$;

CREATE OR REPLACE FUNCTION roamcast.send_unconfirmed(
    recipient text DEFAULT NULL, body text DEFAULT '', topic text DEFAULT NULL, in_reply_to text DEFAULT NULL,
    headers jsonb DEFAULT NULL, retain boolean DEFAULT false, ttl interval DEFAULT NULL
) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    added bigint;
BEGIN
    INSERT INTO roamcast.outbox (recipient, body, topic, in_reply_to, headers, retain, ttl)
    VALUES (recipient, convert_to(body, 'UTF8'), topic, in_reply_to, headers, retain, ttl) RETURNING id INTO added;
    RETURN added;
END $$;

-- Insert an outbox row for each distinct recipient, and return the id for each element. NULL counts as an empty array,
-- because array_agg returns it for no rows. The name is not `send`, or calls with untyped literals would be ambiguous.
CREATE OR REPLACE FUNCTION roamcast.send_each(
    recipients text[], body text DEFAULT '', in_reply_to text DEFAULT NULL, headers jsonb DEFAULT NULL,
    ttl interval DEFAULT NULL, confirm boolean DEFAULT false
) RETURNS bigint[] LANGUAGE plpgsql AS $$
BEGIN
    RETURN CASE WHEN confirm THEN roamcast.send_list_confirmed(recipients, body, in_reply_to, headers, ttl, false)
        ELSE roamcast.send_each_unconfirmed(recipients, body, in_reply_to, headers, ttl) END;
END $$;

CREATE OR REPLACE FUNCTION roamcast.send_each_unconfirmed(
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

-- Do as send_each does, but insert bulk rows. bulk_index.py explains their mark.
CREATE OR REPLACE FUNCTION roamcast.send_bulk(
    recipients text[], body text DEFAULT '', in_reply_to text DEFAULT NULL, headers jsonb DEFAULT NULL,
    ttl interval DEFAULT NULL, confirm boolean DEFAULT false
) RETURNS bigint[] LANGUAGE plpgsql AS $$
BEGIN
    RETURN CASE WHEN confirm THEN roamcast.send_list_confirmed(recipients, body, in_reply_to, headers, ttl, true)
        ELSE roamcast.send_bulk_unconfirmed(recipients, body, in_reply_to, headers, ttl) END;
END $$;

CREATE OR REPLACE FUNCTION roamcast.send_bulk_unconfirmed(
    recipients text[], body text DEFAULT '', in_reply_to text DEFAULT NULL, headers jsonb DEFAULT NULL,
    ttl interval DEFAULT NULL
) RETURNS bigint[] LANGUAGE plpgsql AS $$
DECLARE
    data CONSTANT bytea := convert_to(body, 'UTF8');
    ids jsonb;
BEGIN
    IF EXISTS (SELECT FROM unnest(recipients) AS name WHERE name IS NULL OR name = '*') THEN
        RAISE invalid_parameter_value USING MESSAGE =
            'send_bulk(recipients): each element must be the name of one host, not NULL or *';
    END IF;
    WITH added AS (
        INSERT INTO roamcast.outbox (recipient, body, in_reply_to, headers, ttl, reason)
        SELECT name, data, in_reply_to, headers, ttl, 'bulk'
        FROM unnest(recipients) WITH ORDINALITY AS listed (name, place)
        GROUP BY name ORDER BY min(place) RETURNING recipient, id)
    SELECT jsonb_object_agg(recipient, id) INTO ids FROM added;
    RETURN ARRAY(
        SELECT (ids -> name)::bigint FROM unnest(recipients) WITH ORDINALITY AS listed (name, place) ORDER BY place);
END $$;

-- Do the work of send_each or send_bulk for rows that ask for their outcome.
CREATE OR REPLACE FUNCTION roamcast.send_list_confirmed(
    recipients text[], body text, in_reply_to text, headers jsonb, ttl interval, is_bulk boolean
) RETURNS bigint[] LANGUAGE plpgsql AS $$
DECLARE
    ids jsonb;
BEGIN
    IF EXISTS (SELECT FROM unnest(recipients) AS name WHERE name IS NULL OR name = '*') THEN
        RAISE invalid_parameter_value USING MESSAGE = format(
            '%s(recipients): each element must be the name of one host, not NULL or *',
            CASE WHEN is_bulk THEN 'send_bulk' ELSE 'send_each' END);
    END IF;
    EXECUTE format($insert$
        WITH added AS (
            INSERT INTO roamcast.outbox (recipient, body, in_reply_to, headers, ttl, confirm %s)
            SELECT name, $2, $3, $4, $5, true %s FROM unnest($1) WITH ORDINALITY AS listed (name, place)
            GROUP BY name ORDER BY min(place) RETURNING recipient, id)
        SELECT jsonb_object_agg(recipient, id) FROM added
    $insert$, CASE WHEN is_bulk THEN ', reason' END, CASE WHEN is_bulk THEN ', ''bulk''' END)
    INTO ids USING recipients, convert_to(body, 'UTF8'), in_reply_to, headers, ttl;
    RETURN ARRAY(
        SELECT (ids -> name)::bigint FROM unnest(recipients) WITH ORDINALITY AS listed (name, place) ORDER BY place);
END $$;

-- Insert a live row whose body is text for each distinct recipient, or one for a topic. NULL counts as an empty array.
CREATE OR REPLACE FUNCTION roamcast.send_live(
    recipients text[] DEFAULT NULL, body text DEFAULT '', deadline interval DEFAULT NULL, topic text DEFAULT NULL,
    in_reply_to text DEFAULT NULL, headers jsonb DEFAULT NULL, confirm boolean DEFAULT false
) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF confirm THEN
        RAISE invalid_parameter_value USING MESSAGE =
            'a live message is not acknowledged, so it has no outcome to confirm; call send_each with a ttl';
    END IF;
    PERFORM roamcast.send_live_unconfirmed(recipients, body, deadline, topic, in_reply_to, headers);
END $$;

CREATE OR REPLACE FUNCTION roamcast.send_live_unconfirmed(
    recipients text[] DEFAULT NULL, body text DEFAULT '', deadline interval DEFAULT NULL, topic text DEFAULT NULL,
    in_reply_to text DEFAULT NULL, headers jsonb DEFAULT NULL
) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    data CONSTANT bytea := convert_to(body, 'UTF8');
BEGIN
    IF deadline IS NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = 'send_live needs a deadline, such as deadline => ''0.5 s''';
    END IF;
    IF EXISTS (SELECT FROM unnest(recipients) AS name WHERE name IS NULL OR name = '*') THEN
        RAISE invalid_parameter_value USING MESSAGE =
            'send_live(recipients): each element must be the name of one host, not NULL or *';
    END IF;
    IF recipients IS NULL AND topic IS NOT NULL THEN
        recipients := '{NULL}';
    END IF;
    INSERT INTO roamcast.live (recipient, topic, body, in_reply_to, headers, deadline)
    SELECT name, topic, data, in_reply_to, headers, deadline
    FROM unnest(recipients) WITH ORDINALITY AS listed (name, place) GROUP BY name ORDER BY min(place);
END $$;

-- Wait for rows to send, and return which kinds there are. The conditions are those of bulk_index.py and live.py.
CREATE OR REPLACE FUNCTION roamcast.wait_for_rows(
    wait_s float8, pause_s float8, OUT has_ordinary boolean, OUT has_bulk boolean, OUT has_live boolean
) LANGUAGE plpgsql SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    seen text := '';
    latest text;
    slept text;
BEGIN
    FOR turn IN 0 .. wait_s / pause_s LOOP
        IF turn > 0 THEN
            slept := pg_sleep(pause_s);  -- PERFORM would start the executor.
        END IF;
        -- No row can appear unless a transaction ends, and that changes the snapshot.
        latest := pg_current_snapshot();
        CONTINUE WHEN latest = seen;
        seen := latest;
        SELECT
            (SELECT true FROM roamcast.outbox
             WHERE state || '' = 'new' AND (CASE reason WHEN 'bulk' THEN 1 ELSE 0 END) = 0 ORDER BY id + 0 LIMIT 1),
            (SELECT true FROM roamcast.outbox
             WHERE state || '' = 'new' AND (CASE reason WHEN 'bulk' THEN 1 ELSE 0 END) = 1 ORDER BY id + 0 LIMIT 1),
            (SELECT true FROM roamcast.live ORDER BY id LIMIT 1)
        INTO has_ordinary, has_bulk, has_live;
        EXIT WHEN has_ordinary OR has_bulk OR has_live
            OR clock_timestamp() >= statement_timestamp() + wait_s * interval '1 s';  -- the checks were slow
    END LOOP;
END $$;

-- Return the name of the current origin, which schema_2.sql defines.
CREATE OR REPLACE FUNCTION roamcast.origin() RETURNS text LANGUAGE sql STABLE AS $$
    SELECT extract(epoch FROM pg_postmaster_start_time())::text || ' ' || pg_relation_filepath('roamcast.origins')
$$;

-- Record the first outbox row of an origin. It runs as its owner, so that writers need no right on origins.
CREATE OR REPLACE FUNCTION roamcast.note_origin() RETURNS trigger LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    here CONSTANT text := roamcast.origin();
BEGIN
    PERFORM FROM roamcast.origins
    WHERE origin = here AND (first_id IS NULL OR first_id <= NEW.id AND first_at <= NEW.created_at) LIMIT 1;
    -- A restore of data alone fires triggers too, but its rows are older than its transaction.
    IF NOT FOUND AND NEW.created_at BETWEEN now() AND clock_timestamp() THEN
        INSERT INTO roamcast.origins VALUES (here, NEW.id, NEW.created_at);
    END IF;
    RETURN NULL;
END $$;

-- Refuse a change of live rows that the role could not make to the outbox.
CREATE OR REPLACE FUNCTION roamcast.check_outbox_right() RETURNS trigger LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF NOT (CASE TG_OP WHEN 'DELETE' THEN has_table_privilege('roamcast.outbox', TG_OP)
            ELSE has_any_column_privilege('roamcast.outbox', TG_OP) END) THEN
        RAISE insufficient_privilege USING MESSAGE = format(
            'permission denied for live rows; grant %s on the table outbox to %s', TG_OP, current_user);
    END IF;
    IF row_security_active('roamcast.outbox') THEN
        RAISE insufficient_privilege USING MESSAGE = format(
            'permission denied for live rows, because row security restricts %s on the table outbox; '
            'use a role that it does not restrict', current_user);
    END IF;
    RETURN NULL;
END $$;

-- Refuse live rows that have a value in a column which the role could not set in the outbox.
CREATE OR REPLACE FUNCTION roamcast.check_outbox_columns() RETURNS trigger LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    missing text;
BEGIN
    IF NOT has_table_privilege('roamcast.outbox', 'INSERT') THEN
        SELECT string_agg(DISTINCT name, ', ') INTO missing FROM added, LATERAL (VALUES
            ('recipient', recipient IS NOT NULL), ('topic', topic IS NOT NULL), ('body', body <> ''),
            ('headers', headers IS NOT NULL), ('in_reply_to', in_reply_to IS NOT NULL)) AS columns (name, is_set)
        WHERE is_set AND NOT has_column_privilege('roamcast.outbox', name, 'INSERT');
        IF missing IS NOT NULL THEN
            RAISE insufficient_privilege USING MESSAGE = format(
                'permission denied for live rows; grant INSERT (%s) on the table outbox to %s', missing, current_user);
        END IF;
    END IF;
    RETURN NULL;
END $$;

-- While no bridge takes the rows, each insertion deletes up to twice as many that are late or a minute old. At a
-- stricter level of isolation, that could make writers fail.
CREATE OR REPLACE FUNCTION roamcast.drop_late_rows() RETURNS trigger LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off
SET jit = off AS $$
BEGIN
    IF current_setting('transaction_isolation') IN ('read committed', 'read uncommitted') THEN
        DELETE FROM roamcast.live_rows WHERE id = ANY (ARRAY(
            SELECT id FROM roamcast.live_rows
            WHERE id = ANY (ARRAY(SELECT id FROM roamcast.live_rows ORDER BY id LIMIT (SELECT 2 * count(*) FROM added)))
                AND created_at < clock_timestamp() - least(deadline, '1 minute')
            FOR UPDATE SKIP LOCKED));
    END IF;
    RETURN NULL;
END $$;

-- == Erasure ==

-- Delete live rows for a role that may delete every outbox row, but has no such grant on the view. Return their number,
-- or NULL for any other role. The function runs as its owner, so it asks the session for the caller's role.
CREATE OR REPLACE FUNCTION roamcast.erase_live_rows(host text, topics text[]) RETURNS bigint LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    caller CONSTANT name := coalesce(nullif(current_setting('role'), 'none'), session_user);
    dropped bigint;
BEGIN
    IF has_table_privilege(caller, 'roamcast.outbox', 'DELETE') AND (
        SELECT NOT relrowsecurity OR rolbypassrls FROM pg_class, pg_roles
        WHERE pg_class.oid = 'roamcast.outbox'::regclass AND rolname = caller
    ) THEN
        DELETE FROM roamcast.live_rows
        WHERE recipient = host OR topic = ANY (topics)
            OR recipient IS NULL AND topic IS NULL AND regexp_replace(in_reply_to, '/[0-9]+/[0-9]+$', '') = host;
        GET DIAGNOSTICS dropped = ROW_COUNT;
    END IF;
    RETURN dropped;
END $$;

-- Delete the rows from a host, for it, and on the given topics. Return their number.
CREATE OR REPLACE FUNCTION roamcast.erase(host text, topics text[] DEFAULT '{}') RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    received bigint;
    sent bigint;
    dropped bigint := 0;
BEGIN
    IF host IS NULL OR host IN ('', '*') THEN
        RAISE invalid_parameter_value USING MESSAGE = 'erase(host): host must be the name of one host';
    END IF;
    IF current_setting('transaction_isolation') NOT IN ('read committed', 'read uncommitted') THEN
        RAISE feature_not_supported USING MESSAGE = 'erase(host) must see the replies of a worker that it waits for; '
            'use BEGIN ISOLATION LEVEL READ COMMITTED';
    END IF;
    LOOP  -- Hold the sender. A worker who holds it now replaces its heads.
        PERFORM FROM roamcast.heads WHERE sender = host ORDER BY id FOR NO KEY UPDATE;
        EXIT WHEN FOUND OR NOT EXISTS (SELECT FROM roamcast.heads WHERE sender = host);
    END LOOP;
    DELETE FROM roamcast.inbox WHERE sender = host;
    GET DIAGNOSTICS received = ROW_COUNT;
    PERFORM roamcast.move_head(host, 0, NULL);
    DELETE FROM roamcast.outbox
    WHERE recipient = host OR topic = ANY (topics)
        OR recipient IS NULL AND topic IS NULL AND regexp_replace(in_reply_to, '/[0-9]+/[0-9]+$', '') = host;
    GET DIAGNOSTICS sent = ROW_COUNT;
    IF row_security_active('roamcast.outbox') THEN
        RAISE WARNING 'erase(host) has kept any live rows; call it as a role that row security does not restrict';
    ELSIF has_table_privilege('roamcast.live', 'DELETE') THEN
        DELETE FROM roamcast.live
        WHERE recipient = host OR topic = ANY (topics)
            OR recipient IS NULL AND topic IS NULL AND regexp_replace(in_reply_to, '/[0-9]+/[0-9]+$', '') = host;
        GET DIAGNOSTICS dropped = ROW_COUNT;
    ELSE
        dropped := roamcast.erase_live_rows(host, topics);
        IF dropped IS NULL THEN  -- The caller is a function of the application that runs as its owner.
            RAISE WARNING 'erase(host) has kept any live rows; grant SELECT and DELETE on live to %', current_user;
        END IF;
    END IF;
    -- The agent's state has copies of recent messages until the bridge rewrites it.
    PERFORM pg_notify(nspname || '_outbox', 'erased') FROM pg_namespace
    WHERE oid = (SELECT relnamespace FROM pg_class WHERE oid = 'roamcast.outbox'::regclass);
    RETURN received + sent + coalesce(dropped, 0);
END $$;
