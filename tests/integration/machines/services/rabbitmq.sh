# RabbitMQ with a queue that is mirrored on all nodes.
prepare() {
    echo -n shared | install -o rabbitmq -m 400 /dev/stdin /var/lib/rabbitmq/.erlang.cookie
    printf '%s\n' 'loopback_users = none' 'net_ticktime = 10' >/etc/rabbitmq/rabbitmq.conf
}
configuration() {
    address
    cat <<END
primitive queue rabbitmq-cluster params set_policy='all . {"ha-mode":"all","ha-sync-mode":"automatic"}' op monitor interval=60s
clone queues queue meta notify=true ordered=true interleave=true
colocation with-queue inf: service queues
order after-queue Mandatory: queues service
END
}
whole() {
    crm_mon -1 | grep 'Started: . alpha delta gamma' &&
        rabbitmqctl -q list_queues synchronised_slave_pids | grep 'rabbit@.*rabbit@'
}
