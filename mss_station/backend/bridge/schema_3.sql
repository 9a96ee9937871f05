-- Revision 3 of the bridge's schema changes no table.

-- The database's default privileges may differ. These functions run with the caller's rights on the tables.
GRANT EXECUTE ON FUNCTION roamcast.claim_fair_traced, roamcast.claim_fair, roamcast.send_each TO PUBLIC;
