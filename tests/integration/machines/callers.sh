#!/bin/bash
# Runs ha_cluster_exporter, and makes the calls of programs that Debian has no package of.
set -eux
cd /root

# Ansible's role ha_cluster builds the configuration in a shadow and pushes the difference.
# Its second run has to find none.
mkdir -p /var/lib/pacemaker/cib
role() {
    shadow() { yes n | crm -c role configure "$@"; }
    crm --force configure property maintenance-mode=true
    crm status | grep 'Resource management is DISABLED'
    cibadmin --query | tee old.xml >new.xml
    CIB_file=new.xml cibadmin --force --delete-all --xpath '//configuration/*[not(
        self::nodes or
        self::crm_config)]/* | //crm_config//nvpair[not(@name="cluster-name")]'
    [ "$(grep -c '<primitive' new.xml)" = 0 ]
    crm configure cib new role --force
    shadow property stonith-enabled=false
    shadow rsc_defaults resource-stickiness=10
    if shadow show ip; then crm --force -c role configure delete ip; fi
    shadow primitive ip ocf:heartbeat:IPaddr2 params ip=192.168.7.200 op monitor interval=1s
    shadow location near ip 20: alpha
    shadow property stonith-enabled=true
    shadow show type:property | grep stonith-enabled=true
    crm --cib role configure verify
    cp /var/lib/pacemaker/cib/shadow.role new.xml
    differs=0
    crm_diff --no-version --original old.xml --new new.xml >patch.xml || differs=$?
    [ $differs = "$1" ]
    [ $differs = 0 ] || cibadmin --verbose --patch --xml-file patch.xml
    crm --force configure property maintenance-mode=false
    crm_resource --wait
    ip address | grep 192.168.7.200
}
role 1
role 0

# Nagios plugins read these two outputs.
crm_mon -s | grep '^CLUSTER OK: 2 nodes online'
crm node standby delta --wait
ip address delete 192.168.7.200/24 dev eth0
timeout 60 sh -c 'until crm_mon -1 -r -f | grep "ip:.* fail-count=1"; do sleep 0.2; done'
crm_resource --wait
for line in 'Current DC:.* with quorum' 'Node delta: standby' 'Failed Resource Actions'; do
    crm_mon -1 -r -f | grep "$line"
done

systemd-run ha_cluster_exporter
get='from urllib.request import urlopen; print(urlopen("http://127.0.0.1:9664/metrics").read().decode())'
timeout 60 sh -c 'until python3 -c "$0" >metrics; do sleep 0.2; done' "$get"
for metric in 'scrape_success{collector="pacemaker"} 1' 'stonith_enabled 1' \
    'nodes{node="delta",status="standby".*} 1' 'fail_count{node="alpha",resource="ip"} 1' \
    'resources{.*node="alpha",resource="ip".*status="active"} 1' 'constraints{.*"near".*} 20'; do
    grep "^ha_cluster_.*$metric$" metrics
done
