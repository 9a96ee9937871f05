-- Revision 2 of the bridge's tables, a stored format.
--
-- No table gains a column, because that would break prepared "SELECT *" statements and logical replicas.

-- PostgreSQL refuses to update a published table that has no key.
DO $$ BEGIN
    ALTER TABLE roamcast.bridge ADD PRIMARY KEY (host);
EXCEPTION WHEN invalid_table_definition THEN  -- An operator has added one.
END $$;

-- A transaction that notifies holds a server-wide lock while it commits, so the bridge polls instead.
-- Only a schema that was created with revision 1 has this trigger.
DROP TRIGGER IF EXISTS wake_bridge ON roamcast.outbox;
DROP FUNCTION IF EXISTS roamcast.wake_bridge();

-- An origin is one run of one server with one copy of these tables. Every failover and every restore begins a new one.
-- A row here says that the outbox's rows from first_id and first_at on were written in that origin, so that no backup
-- or former primary had them. A row without these two says that a bridge has attached from that origin.
--
-- The table has no key, for which writers would wait. It is unlogged, so that no publication includes it.
CREATE UNLOGGED TABLE roamcast.origins (origin text NOT NULL, first_id bigint, first_at timestamptz);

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

-- One row for each marked inbox row, with the number of its crashes since it was marked; see functions.sql.
-- It is unlogged, so that no publication includes it, and a crash of the server counts against no row.
CREATE UNLOGGED TABLE roamcast.suspects (id bigint PRIMARY KEY, breaks integer NOT NULL DEFAULT 0);

-- The database's default privileges may differ, and every role that could claim must still be able to.
GRANT EXECUTE ON FUNCTION
    roamcast.claim_traced, roamcast.is_suspect, roamcast.suspect, roamcast.count_break, roamcast.acquit TO PUBLIC;
