-- Revision 4 of the bridge's tables, a stored format. It locks no table.
--
-- The table of live rows is unlogged, so that it costs no flush, and no replica or publication includes it. A dump does
-- include it, so the bridge sends only rows of the current origin (see schema_2.sql).
-- A live row has no receipt, so the constraints report the mistakes that they can.
CREATE UNLOGGED TABLE roamcast.live_rows (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    recipient text,
    topic text,
    body bytea NOT NULL DEFAULT '' CONSTRAINT a_live_body_has_at_most_64_kib CHECK (octet_length(body) <= 65536),
    headers jsonb,
    in_reply_to text COLLATE "C",
    deadline interval NOT NULL
        CONSTRAINT a_deadline_is_above_0_and_at_most_1_day CHECK (deadline > '0' AND deadline <= '1 day'),
    created_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    origin text NOT NULL DEFAULT roamcast.origin(),
    CONSTRAINT set_either_recipient_or_topic
        CHECK (num_nonnulls(recipient, topic) = 1 OR coalesce(recipient, topic) IS NULL AND in_reply_to IS NOT NULL)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000, vacuum_truncate = false);

-- A role may do with live rows what it may do with the outbox, so that no role needs a new grant. The view checks that
-- for reading, and the trigger for writing. Row security would do both, but pg_dump then refuses most roles.
-- An operator's policies on the outbox cannot be applied to live rows, so a role that they restrict has no access.
CREATE VIEW roamcast.live AS SELECT * FROM roamcast.live_rows
WHERE has_table_privilege('roamcast.outbox', 'SELECT') AND NOT row_security_active('roamcast.outbox');
GRANT SELECT, INSERT, UPDATE, DELETE ON roamcast.live TO PUBLIC;

-- A restore drops triggers in the reverse order of their names. Both names on this table precede note_origin, so that
-- it locks the outbox first, as a poll does.
CREATE TRIGGER check_outbox_right BEFORE INSERT OR UPDATE OR DELETE ON roamcast.live_rows
EXECUTE FUNCTION roamcast.check_outbox_right();

-- A role that could dump the schema still can.
DO $$
DECLARE
    who regrole;
BEGIN
    FOR who IN SELECT grantee FROM pg_class, aclexplode(relacl)
        WHERE oid = 'roamcast.state'::regclass AND privilege_type = 'SELECT' AND grantee NOT IN (0, relowner)
    LOOP
        EXECUTE format('GRANT SELECT ON roamcast.live_rows, roamcast.live_rows_id_seq TO %s', who);
    END LOOP;
END $$;

CREATE TRIGGER drop_late_rows AFTER INSERT ON roamcast.live_rows REFERENCING NEW TABLE AS added
EXECUTE FUNCTION roamcast.drop_late_rows();
REVOKE ALL ON FUNCTION roamcast.drop_late_rows() FROM PUBLIC;

-- The database's default privileges may differ. These functions run with the caller's rights on the tables.
GRANT EXECUTE ON FUNCTION roamcast.send_bulk, roamcast.send_live, roamcast.wait_for_rows TO PUBLIC;
