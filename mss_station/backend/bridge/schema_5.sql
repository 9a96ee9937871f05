-- Revision 5 of the bridge's tables, a stored format. It reads no large table, and rewrites none.

-- A bridge of version 1 would send a row without asking for its outcome, and would prune it while it is open.
UPDATE roamcast.bridge SET version = 2;

-- The key of the last message that was queued before a discontinuity; see outcomes.py.
ALTER TABLE roamcast.bridge ADD doubted_key text;

ALTER TABLE roamcast.outbox ADD confirm boolean NOT NULL DEFAULT false, ADD outcome text, ADD delivered_at timestamptz;

-- The copy of a row must not seem delivered. NOT VALID spares the existing rows, which have no outcome.
ALTER TABLE roamcast.outbox ADD CONSTRAINT leave_outcome_and_delivered_at_of_a_new_row_to_the_bridge
    CHECK (state <> 'new' OR outcome IS NULL AND delivered_at IS NULL) NOT VALID;

-- One row for each outbox row that has asked for its outcome, from when the bridge takes it. The outbox thus needs no
-- further index, and its other rows cost nothing more. There is no foreign key, which would slow every deletion there
-- and forbid TRUNCATE. The bridge prunes the rows whose outbox row is gone.
--
--   state     meaning                                                   due_at
--   open      The outcome is not known.                                 When it counts as expired, if it has a ttl.
--   decided   The outcome is here, but not yet in the outbox row.
--   waiting   The outcome is in the outbox row, and waits for a worker. From when it may be claimed.
--   done      A worker has claimed it.                                  When that transaction began.
--   failed    It was set aside.
CREATE TABLE roamcast.outcomes (
    id bigint PRIMARY KEY,
    state text NOT NULL,
    due_at timestamptz,
    attempts integer NOT NULL DEFAULT 0,
    error text,
    incarnation bigint,
    number bigint,
    tag bigint,
    outcome text,
    delivered_at timestamptz
) WITH (autovacuum_vacuum_scale_factor = 0.02, vacuum_truncate = false);
CREATE INDEX outcomes_open ON roamcast.outcomes (incarnation, number) WHERE state = 'open';
CREATE INDEX outcomes_expiring ON roamcast.outcomes (due_at) WHERE state || '' = 'open' AND due_at IS NOT NULL;
CREATE INDEX outcomes_decided ON roamcast.outcomes ((id + 0)) WHERE state = 'decided';
CREATE INDEX outcomes_waiting ON roamcast.outcomes (due_at, (id + 0)) WHERE state = 'waiting';
CREATE INDEX outcomes_failed ON roamcast.outcomes (due_at) WHERE state = 'failed';

ALTER TABLE roamcast.live_rows
    ADD confirm boolean NOT NULL DEFAULT false CONSTRAINT a_live_row_has_no_outcome_to_confirm CHECK (NOT confirm);
CREATE OR REPLACE VIEW roamcast.live AS SELECT * FROM roamcast.live_rows
WHERE has_table_privilege('roamcast.outbox', 'SELECT') AND NOT row_security_active('roamcast.outbox');

-- schema_4.sql explains the name.
CREATE TRIGGER check_outbox_columns AFTER INSERT ON roamcast.live_rows REFERENCING NEW TABLE AS added
EXECUTE FUNCTION roamcast.check_outbox_columns();

-- Either right allows every mode of LOCK, which extends from the view to its table, and fires no trigger. A role that
-- may only read could thereby stop the bridge, and every worker that sends a live row.
REVOKE UPDATE, DELETE ON roamcast.live FROM PUBLIC;

-- A role that could change live rows, claim rows, run a bridge or dump the schema still can.
DO $$
DECLARE
    rights text;
    who text;
BEGIN
    FOR rights, who IN
        SELECT needed.rights, coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC')
        FROM (VALUES
            ('roamcast.outbox'::regclass, 'UPDATE', 'UPDATE ON roamcast.live'),
            ('roamcast.outbox', 'DELETE', 'DELETE ON roamcast.live'),
            ('roamcast.heads', 'DELETE', 'SELECT, INSERT, UPDATE, DELETE ON roamcast.outcomes'),
            ('roamcast.state', 'INSERT', 'SELECT, INSERT, UPDATE, DELETE ON roamcast.outcomes'),
            ('roamcast.state', 'SELECT', 'SELECT ON roamcast.outcomes')
        ) AS needed (relation, held, rights) JOIN pg_class ON oid = relation, aclexplode(relacl)
        WHERE privilege_type = held AND grantee <> relowner
    LOOP
        EXECUTE format('GRANT %s TO %s', rights, who);
    END LOOP;
END $$;

-- The database's default privileges may differ. These functions run with the caller's rights on the tables, except
-- erase_live_rows, which checks them.
GRANT EXECUTE ON FUNCTION
    roamcast.claim_outcomes, roamcast.claim_outcomes_traced, roamcast.fail_outcome, roamcast.retry_outcome,
    roamcast.send_unconfirmed, roamcast.send_each_unconfirmed, roamcast.send_bulk_unconfirmed,
    roamcast.send_live_unconfirmed, roamcast.send_list_confirmed, roamcast.erase_live_rows TO PUBLIC;
