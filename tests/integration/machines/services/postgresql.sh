# What both agents for PostgreSQL's streaming replication need.
bin=/usr/lib/postgresql/15/bin data=/var/lib/postgresql/data
as_postgres() { runuser -u postgres -- "$@"; }
# Makes the database on alpha, with these settings, and a copy on the other nodes.
create() {
    if [ "$HOSTNAME" != alpha ]; then cp -a /lab/data $data && return; fi
    as_postgres $bin/initdb --no-sync -A trust $data
    printf 'host %s all samenet trust\n' all replication >>$data/pg_hba.conf
    printf '%s\n' "listen_addresses = '*'" 'wal_keep_size = 256MB' 'wal_sender_timeout = 5s' \
        'wal_receiver_timeout = 5s' 'wal_retrieve_retry_interval = 200ms' "$@" >>$data/postgresql.conf
    cp -a $data /lab/data
}
copy_primary() {
    rm -r $data
    as_postgres pg_basebackup --no-sync -c fast -h service -D $data
}
streaming() { [ "$(as_postgres psql -Atc "select count(*) from pg_stat_replication where state = 'streaming'")" = 2 ]; }
