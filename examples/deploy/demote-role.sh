#!/bin/sh
# Make `roamcast` an ordinary role, in a database that the manifests of 0.3.0 created.
#   docker compose exec -T postgres sh < demote-role.sh
# PostgreSQL cannot demote its first role. That role is therefore renamed to `postgres`, and a new `roamcast` gets its
# password and its objects in the database `roamcast`, in one transaction. The script can be repeated.
set -eu
sql() { psql --no-psqlrc --quiet --tuples-only --no-align --set ON_ERROR_STOP=1 --dbname roamcast --username "$@"; }

SUPERUSER_PASSWORD=$(cat /etc/roamcast/superuser-password)
export SUPERUSER_PASSWORD
is_superuser=$(sql roamcast --command 'SHOW is_superuser')
if [ "$is_superuser" = on ]; then
    # REASSIGN OWNED refuses the first role, and no role can rename itself.
    schema=$(pg_dump --username roamcast --schema-only --create roamcast)
    sql roamcast --command 'DROP ROLE IF EXISTS roamcast_upgrade; CREATE ROLE roamcast_upgrade LOGIN SUPERUSER'
    sql roamcast_upgrade --output /dev/null <<SQL
\getenv password SUPERUSER_PASSWORD
BEGIN;
SELECT rolpassword FROM pg_authid WHERE rolname = 'roamcast' \gset
ALTER ROLE roamcast RENAME TO postgres;
ALTER ROLE postgres PASSWORD :'password';
CREATE ROLE roamcast LOGIN SUPERUSER PASSWORD :'rolpassword';
$(printf '%s\n' "$schema" | grep -E '^ALTER (.* OWNER TO roamcast|DEFAULT PRIVILEGES FOR ROLE roamcast .*);$')
ALTER ROLE roamcast NOSUPERUSER;
COMMIT;
SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'postgres' AND backend_type = 'client backend';
SQL
fi
sql postgres --command 'DROP ROLE IF EXISTS roamcast_upgrade'
echo "roamcast is no superuser"
