-- Revision 2 of the bridge's schema, a stored format. schema_2_workers.sql follows it in the same transaction.
--
-- No table gains a column, because that would break prepared "SELECT *" statements and logical replicas.

-- PostgreSQL refuses to update a published table that has no key.
DO $$ BEGIN
    ALTER TABLE roamcast.bridge ADD PRIMARY KEY (host);
EXCEPTION WHEN invalid_table_definition THEN  -- An operator has added one.
END $$;

-- A transaction that notifies holds a server-wide lock while it commits, so the bridge polls instead.
DROP TRIGGER IF EXISTS wake_bridge ON roamcast.outbox;
DROP FUNCTION IF EXISTS roamcast.wake_bridge();

-- An origin is one run of one server with one copy of these tables. Every failover and every restore begins a new one.
-- A row here says that the outbox's rows from first_id and first_at on were written in that origin, so that no backup
-- or former primary had them. A row without these two says that a bridge has attached from that origin.
--
-- The table has no key, for which writers would wait. It is unlogged, so that no publication includes it.
CREATE UNLOGGED TABLE roamcast.origins (origin text NOT NULL, first_id bigint, first_at timestamptz);

CREATE FUNCTION roamcast.origin() RETURNS text LANGUAGE sql STABLE AS $$
    SELECT extract(epoch FROM pg_postmaster_start_time())::text || ' ' || pg_relation_filepath('roamcast.origins')
$$;

-- Writers need no right on origins.
CREATE FUNCTION roamcast.note_origin() RETURNS trigger LANGUAGE plpgsql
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
CREATE TRIGGER note_origin AFTER INSERT ON roamcast.outbox FOR EACH ROW EXECUTE FUNCTION roamcast.note_origin();
REVOKE ALL ON FUNCTION roamcast.note_origin() FROM PUBLIC;

-- A role that could run a bridge without owning the schema still can.
DO $$
DECLARE
    who regrole;
BEGIN
    FOR who IN SELECT grantee FROM pg_class, aclexplode(relacl)
        WHERE oid = 'roamcast.state'::regclass AND privilege_type = 'INSERT' AND grantee NOT IN (0, relowner)
    LOOP
        EXECUTE format('GRANT SELECT, INSERT, DELETE ON roamcast.origins TO %s', who);
    END LOOP;
END $$;
GRANT EXECUTE ON FUNCTION roamcast.origin() TO PUBLIC;

-- Insert an outbox row whose body is text, and return its id.
CREATE FUNCTION roamcast.send(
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

-- Delete the rows from a host, for it, and on the given topics. Return their number.
CREATE FUNCTION roamcast.erase(host text, topics text[] DEFAULT '{}') RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    received bigint;
    sent bigint;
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
    -- The agent's state has copies of recent messages until the bridge rewrites it.
    PERFORM pg_notify(nspname || '_outbox', 'erased') FROM pg_namespace
    WHERE oid = (SELECT relnamespace FROM pg_class WHERE oid = 'roamcast.outbox'::regclass);
    RETURN received + sent;
END $$;
