#!/bin/sh
# The part of the official image's entry point that the manifests rely on.
set -eu
if [ "$(id -u)" = 0 ]; then
    install -d -o postgres -g postgres -m 700 "$PGDATA" /run/postgresql
    exec setpriv --reuid postgres --regid postgres --init-groups "$0"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    export PGUSER="${POSTGRES_USER:-postgres}"
    initdb --username "$PGUSER" --pwfile "$POSTGRES_PASSWORD_FILE"
    echo "host all all all scram-sha-256" >> "$PGDATA/pg_hba.conf"
    pg_ctl --options "-c listen_addresses=''" --wait start
    [ "$PGUSER" = postgres ] || createdb "$PGUSER"
    for file in /docker-entrypoint-initdb.d/*.sql; do
        [ ! -e "$file" ] || psql --set ON_ERROR_STOP=1 --file "$file"
    done
    pg_ctl --mode fast --wait stop
fi
exec postgres -c 'listen_addresses=*'
