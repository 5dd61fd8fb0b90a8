#!/bin/bash
# Starts as root, continues as postgres, and creates the database cluster if the data directory has none.
set -euo pipefail
case $1 in
-*) set -- postgres "$@" ;;
postgres) ;;
*) exec "$@" ;;
esac
if ((EUID == 0)); then exec setpriv --reuid postgres --regid postgres --init-groups "$0" "$@"; fi
if [[ ! -e $PGDATA/PG_VERSION ]]; then
    initdb --no-sync --auth-local=trust --auth-host=scram-sha-256 --pwfile=<(echo "${POSTGRES_PASSWORD:?}")
    echo "host all all 0.0.0.0/0 ${POSTGRES_HOST_AUTH_METHOD:-scram-sha-256}" >>"$PGDATA/pg_hba.conf"
    echo "listen_addresses = '0.0.0.0'" >>"$PGDATA/postgresql.conf"
fi
exec "$@"
