#!/bin/sh
# Starts this machine's PostgreSQL with the variables and the init folder that the official image documents.
set -e

case $1 in -*) set -- postgres "$@" ;; esac
[ "$1" = postgres ] || exec "$@"

if [ "$(id -u)" = 0 ]; then
    mkdir -p "$PGDATA"
    chown -R postgres "$PGDATA"
    exec setpriv --reuid "$(id -u postgres)" --regid "$(id -g postgres)" --clear-groups "$0" "$@"
fi

[ -z "$POSTGRES_USER_FILE" ] || POSTGRES_USER=$(cat "$POSTGRES_USER_FILE")
[ -z "$POSTGRES_PASSWORD_FILE" ] || POSTGRES_PASSWORD=$(cat "$POSTGRES_PASSWORD_FILE")
[ -z "$POSTGRES_DB_FILE" ] || POSTGRES_DB=$(cat "$POSTGRES_DB_FILE")
export POSTGRES_USER="${POSTGRES_USER:-postgres}"
export POSTGRES_DB="${POSTGRES_DB:-$POSTGRES_USER}"

sql() {
    psql --quiet --no-psqlrc --set ON_ERROR_STOP=1 --host /var/run/postgresql --username "$POSTGRES_USER" "$@"
}

create_cluster() {
    method=${POSTGRES_HOST_AUTH_METHOD:-scram-sha-256}
    if [ -z "$POSTGRES_PASSWORD" ] && [ "$method" != trust ]; then
        echo "set POSTGRES_PASSWORD, or POSTGRES_HOST_AUTH_METHOD=trust" >&2
        exit 1
    fi
    eval "initdb --username \"\$POSTGRES_USER\" --locale C --encoding UTF8 --no-sync $POSTGRES_INITDB_ARGS" >/dev/null
    echo "host all all all $method" >>"$PGDATA/pg_hba.conf"
    echo "listen_addresses = '*'" >>"$PGDATA/postgresql.conf"
}

# No client can connect over the network meanwhile.
fill_cluster() {
    pg_ctl start --wait --silent --options "-c listen_addresses= -c fsync=off"
    [ -z "$POSTGRES_PASSWORD" ] || echo "ALTER ROLE CURRENT_USER PASSWORD :'value'" | sql --dbname postgres --set "value=$POSTGRES_PASSWORD"
    [ "$POSTGRES_DB" = postgres ] || echo 'CREATE DATABASE :"value"' | sql --dbname postgres --set "value=$POSTGRES_DB"
    for file in /docker-entrypoint-initdb.d/*; do
        case $file in
            *.sql) sql --dbname "$POSTGRES_DB" --file "$file" ;;
            *.sql.gz) gunzip -c "$file" | sql --dbname "$POSTGRES_DB" ;;
            *.sh) bash -e "$file" ;;
        esac
    done
    pg_ctl stop --wait --silent
}

# A start that failed halfway must not look like a database that is ready.
unfinished=$PGDATA/unfinished
if [ -e "$unfinished" ]; then
    cat "$unfinished" >&2
    exit 1
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    create_cluster
    trap 'tail -n 4 "$unfinished" >&3' EXIT
    exec 3>&2
    fill_cluster >"$unfinished" 2>&1
    trap - EXIT
    rm "$unfinished"
fi
exec "$@"
