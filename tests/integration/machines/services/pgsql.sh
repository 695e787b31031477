# PostgreSQL with synchronous replication, under ocf:heartbeat:pgsql.
. /lab/services/postgresql.sh
prepare() { create; }
configuration() {
    echo "primitive db pgsql params pgctl=$bin/pg_ctl psql=$bin/psql pgdata=$data rep_mode=sync" \
        "config=$data/postgresql.conf tmpdir=/var/lib/postgresql/tmp node_list=\"alpha delta gamma\"" \
        "master_ip=192.168.7.200 restore_command=false $monitors"
    promotable
}
# The agent refuses to start a former primary until its data was replaced.
rejoin() { copy_primary && rm -f /var/lib/postgresql/tmp/PGSQL.lock; }
undrain() { rejoin; }
whole() { streaming && as_postgres psql -Atc 'select sync_state from pg_stat_replication' | grep -x sync; }
