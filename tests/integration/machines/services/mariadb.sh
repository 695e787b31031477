# MariaDB with semi-synchronous replication.
. /lab/services/mysql.sh
prepare() {
    create "server_id=$(hostname -i | cut -d. -f4)" log_bin=log relay_log=relay read_only=1 \
        rpl_semi_sync_slave_enabled=1
}
configuration() {
    echo "primitive db mariadb params node_list=\"alpha delta gamma\"" \
        "replication_user=copy replication_passwd=copy $monitors"
    promotable
}
whole() { status_is Rpl_semi_sync_master_clients 2; }
