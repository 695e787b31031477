#!/bin/bash
# service.sh SERVICE STEP: runs a step of services/SERVICE.sh on this machine.
#
#   prepare        once on each node, alpha first
#   configuration  prints the resources, which are the same for crm and for Pacemaker
#   rejoin         what the owner does on a node that was lost, before its cluster daemons start
#   undrain        what the owner does on a drained node, before it may run services again
#   whole          succeeds on the active node when all nodes take part again
set -eu
cd /
rejoin() { :; }
undrain() { :; }
whole() { :; }
# Prints the service address. The test calls the node that has the resource `service` active.
address() {
    echo 'primitive service IPaddr2 params ip=192.168.7.200 cidr_netmask=24 op monitor interval=10s'
}
# Prints a promotable clone of the resource `db` with the address on a promoted instance.
promotable() {
    address
    echo "clone dbs db meta promotable=true clone-max=3 ${1:-notify=true}"
    echo 'colocation with-db inf: service dbs:Promoted'
    echo 'order after-db Mandatory: dbs:promote service:start'
}
# Prints a systemd unit beside the address.
unit() {
    address
    echo "primitive unit systemd:$1 op monitor interval=10s"
    echo 'group both unit service'
}
monitors='op monitor interval=3s role=Promoted op monitor interval=4s role=Unpromoted'
. "/lab/services/$1.sh"
"$2"
