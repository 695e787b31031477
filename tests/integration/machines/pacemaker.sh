#!/bin/bash
# Sets up Corosync for three nodes, with its default times.
set -eu
{
    printf '%s\n' 'totem {' 'version: 2' 'cluster_name: peer' '}' 'quorum {' 'provider: corosync_votequorum' '}'
    printf '%s\n' 'system {' 'allow_knet_handle_fallback: yes' '}' 'nodelist {'
    number=0
    for name in alpha delta gamma; do
        printf '%s\n' 'node {' "name: $name" "ring0_addr: $name" "nodeid: $((++number))" '}'
    done
    echo '}'
} >/etc/corosync/corosync.conf
# crm_attribute of Pacemaker 2.1.5 takes the value -INFINITY for options, so this agent never starts.
sed -i '/CAN_NOT_PROMOTE=/s/-INFINITY/-1000000/' /usr/lib/ocf/resource.d/heartbeat/pgsql
