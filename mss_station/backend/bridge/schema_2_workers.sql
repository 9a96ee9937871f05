-- The workers' part of revision 2. It follows schema_2.sql in the same transaction.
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
-- The names below are released. In them, a "suspect" is a marked row, a "break" is a crash, and to "acquit" a row is to
-- clear its mark.

-- One row for each marked inbox row, with the number of its crashes since it was marked.
-- It is unlogged, so that no publication includes it, and a crash of the server counts against no row.
CREATE UNLOGGED TABLE roamcast.suspects (id bigint PRIMARY KEY, breaks integer NOT NULL DEFAULT 0);

-- Claim up to n rows, and say of each whether an earlier claim was rolled back.
CREATE FUNCTION roamcast.claim_traced(n integer) RETURNS TABLE (entry roamcast.inbox, was_abandoned boolean) LANGUAGE plpgsql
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

CREATE OR REPLACE FUNCTION roamcast.claim(n integer DEFAULT 1) RETURNS SETOF roamcast.inbox LANGUAGE plpgsql AS $$
BEGIN
    RETURN QUERY SELECT (entry).* FROM roamcast.claim_traced(n);
END $$;

-- The functions below run as their owner, so that workers need no right on suspects. Those that write accept only a
-- row that the caller has claimed.
CREATE FUNCTION roamcast.is_suspect(wanted bigint) RETURNS boolean LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    RETURN EXISTS (SELECT FROM roamcast.suspects WHERE id = wanted);
END $$;

-- Mark rows. Also delete the marks of rows that have expired, or that a worker in SQL has finished.
CREATE FUNCTION roamcast.suspect(ids bigint[]) RETURNS void LANGUAGE sql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    DELETE FROM roamcast.suspects WHERE id IN (
        SELECT id FROM roamcast.suspects AS s
        WHERE NOT EXISTS (SELECT FROM roamcast.inbox WHERE id = s.id AND (state = 'waiting' OR done_at = now()))
        FOR UPDATE SKIP LOCKED);
    INSERT INTO roamcast.suspects SELECT id FROM roamcast.inbox WHERE id = ANY (ids) AND done_at = now()
    ON CONFLICT DO NOTHING;
$$;

-- If a marked row has a crash that is not yet counted, count it and return the row's total. Otherwise return NULL.
CREATE FUNCTION roamcast.count_break(wanted bigint) RETURNS integer LANGUAGE sql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    UPDATE roamcast.suspects SET breaks = breaks + 1
    WHERE id = wanted AND xmax <> '0' AND (SELECT done_at FROM roamcast.inbox WHERE id = wanted) = now()
    RETURNING breaks;
$$;

-- Clear a row's mark. If the caller's transaction does not commit, the mark stays, and its xmax shows the crash.
CREATE FUNCTION roamcast.acquit(wanted bigint) RETURNS void LANGUAGE sql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    DELETE FROM roamcast.suspects WHERE id = wanted AND (SELECT done_at FROM roamcast.inbox WHERE id = wanted) = now();
$$;

-- The database's default privileges may differ, and every role that could claim must still be able to.
GRANT EXECUTE ON FUNCTION
    roamcast.claim_traced, roamcast.is_suspect, roamcast.suspect, roamcast.count_break, roamcast.acquit TO PUBLIC;
