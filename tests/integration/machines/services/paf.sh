# PostgreSQL with synchronous replication, under the agent of PostgreSQL Automatic Failover.
. /lab/services/postgresql.sh
prepare() {
    echo "primary_conninfo = 'host=service application_name=$HOSTNAME connect_timeout=2'" >/etc/standby.conf
    create "include '/etc/standby.conf'" "synchronous_standby_names = 'ANY 1 (*)'"
    [ "$HOSTNAME" != alpha ] || return 0
    # The agent first promotes the instance that has not been a standby.
    as_postgres touch $data/standby.signal
    as_postgres $bin/pg_ctl -D $data -l /dev/null start
    as_postgres $bin/pg_ctl -D $data stop
}
configuration() {
    echo "primitive db pgsqlms params bindir=$bin pgdata=$data pghost=/var/run/postgresql $monitors"
    # The standbys get the last records through the address, so it stays until the demotion.
    promotable | sed '/^order/s/$/ symmetrical=false/'
    echo 'order until-demoted Mandatory: dbs:demote service:stop symmetrical=false'
}
rejoin() { copy_primary && as_postgres touch $data/standby.signal; }
whole() { streaming && [ "$(crm_mon -1A | grep -cE 'master-db.*: *(9..|10..)')" = 3 ]; }
