# Redis. The client waits until the replicas have a write.
prepare() {
    printf '%s\n' 'bind 0.0.0.0' 'protected-mode no' 'repl-diskless-sync-delay 0' >>/etc/redis/redis.conf
}
configuration() {
    echo "primitive db redis $monitors"
    promotable
}
whole() { [ "$(redis-cli info replication | grep -c state=online)" = 2 ]; }
