# Galera: all three nodes accept writes, and one has the address.
. /lab/services/mysql.sh
prepare() {
    create wsrep_on=ON wsrep_provider=/usr/lib/galera/libgalera_smm.so innodb_autoinc_lock_mode=2 \
        "wsrep_node_address=$(hostname -i)" wsrep_provider_options=gcache.size=16M \
        wsrep_cluster_address=gcomm://alpha,delta,gamma
}
configuration() {
    echo "primitive db galera params wsrep_cluster_address=\"gcomm://alpha,delta,gamma\" $monitors"
    promotable promoted-max=3
}
whole() { status_is wsrep_cluster_size 3 && crm_mon -1 | grep 'Promoted: . alpha delta gamma'; }
