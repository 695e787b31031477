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
