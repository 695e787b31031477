#!/bin/bash
# differential.sh EXECUTABLE SUITE..: takes Debian's agents and the built-in ones through the same
# steps. Exit codes and the state of the machine after each step have to be the same. It changes the
# machine, so it runs in namespaces or in a virtual machine.
set -u
executable=$1 work=$(mktemp -d) failed=0
export OCF_ROOT=/usr/lib/ocf OCF_RESOURCE_INSTANCE=it HA_RSCTMP=$work CRM_RUN_DIR=$work
export OCF_RESKEY_CRM_meta_interval=0 OCF_RESKEY_CRM_meta_timeout=60000 OCF_CHECK_LEVEL=0

# play AGENT.. : runs $steps with the parameters in $settings. `look` prints the state.
play() {
    for step in $steps; do
        env "${settings[@]/#/OCF_RESKEY_}" "$@" "$step" >>"$work/log" 2>&1 </dev/null
        echo "$step=$? $(look 2>&1 | tr -s ' \n' ' ')"
    done
}
# compare CODE PARAMETER=VALUE..: CODE is what the start has to return.
compare() {
    local code=$1 settings=("${@:2}") steps='monitor start start monitor stop stop monitor'
    [ "$code" = 0 ] || steps=start
    : >"$work/log"
    play "$OCF_ROOT/resource.d/heartbeat/$theirs" >"$work/theirs"
    play "$executable" agent "${ours:-$theirs}" >"$work/ours"
    if diff "$work/theirs" "$work/ours" && grep -q "^start=$code " "$work/ours"; then
        echo "same: $theirs ${settings[*]}"
    else
        echo "DIFFERENT: $theirs ${settings[*]}" && grep start "$work/ours" && tail -n 8 "$work/log"
        failed=1
    fi
}

filesystem() {
    local theirs=Filesystem disk
    look() { findmnt -n -o SOURCE,FSTYPE,VFS-OPTIONS "$work/at"; ls "$work/other"; }
    truncate -s 16M "$work/disk" && mkfs.ext4 -q "$work/disk" && mkdir "$work/other"
    disk=$(losetup --find --show "$work/disk")
    compare 0 device="$disk" directory="$work/at" fstype=ext4
    compare 0 device="$disk" directory="$work/at/" fstype=ext4 options=ro,noatime run_fsck=force
    compare 0 device="-U $(blkid -p -o value -s UUID "$disk")" directory="$work/at" fstype=ext4
    compare 0 device=tmpfs directory="$work/at" fstype=tmpfs
    compare 1 device="$disk" directory="$work/at" fstype=ext4 options=nonsense
    compare 6 directory="$work/at" fstype=ext4
    mount "$disk" "$work/other" && mkdir "$work/other/part"
    compare 0 device="$work/other/part" directory="$work/at" fstype=none options=bind
    umount "$work/other"
    losetup --detach "$disk"
}

address() {
    local theirs=IPaddr2 ours=VIP
    look() { ip -o address show near scope global | awk '{print $4, ($5 == "brd" ? $6 : ""), /tentative/}'; }
    ip link add near up type veth peer far && ip link set far up
    # Where the interface has no broadcast address, only the built-in agent sets one.
    ip address add 192.168.8.1/24 broadcast + dev near && ip address add fd00::1/64 dev near nodad
    compare 0 ip=192.168.8.2 cidr_netmask=24 nic=near
    compare 0 ip=192.168.8.2
    compare 0 ip=fd00::2 cidr_netmask=64
    compare 0 ip=fd00::2 cidr_netmask=64 nic=near nodad=true
    compare 6 ip=192.168.8.256
    compare 6 ip=192.168.8.2 cidr_netmask=33
    # Another machine has the address.
    ip netns add "far$$" && ip link set far netns "far$$" && ip -n "far$$" link set far up
    ip -n "far$$" address add fd00::3/64 dev far nodad
    compare 1 ip=fd00::3 cidr_netmask=64 nic=near
    ip netns delete "far$$"
}

nfs() {
    local theirs=nfsserver
    look() { pgrep -xc nfsd; pgrep -xc rpc.mountd; pgrep -xc rpc.statd; findmnt -n -o FSROOT /var/lib/nfs; }
    systemctl stop nfs-server rpc-statd nfsdcld
    compare 0 nfs_shared_infodir="$work/state"
    theirs=exportfs
    look() { exportfs -s | sort; }
    systemctl start nfs-server
    mkdir "$work"/{a,b} && ln -s a "$work/link"
    compare 0 directory="$work/a" clientspec=192.168.8.0/24 fsid=1 options=rw,no_root_squash
    compare 0 directory="$work/link" clientspec='[fd00::]/64' fsid=2 options=ro,fsid=7
    compare 0 directory="$work/a $work/b" clientspec='*' fsid=3 options=rw
    compare 1 directory="$work/a" clientspec='*' fsid=1 options=nonsense
    systemctl stop nfs-server
}

volumes() {
    local theirs=LVM-activate
    look() { dmsetup ls | cut -f1 | sort; vgs --noheadings -o systemid,tags vg; }
    echo 'global { system_id_source = "uname" }' >/etc/lvm/lvmlocal.conf
    truncate -s 32M "$work/pv"
    { vgcreate --setautoactivation n vg "$(losetup --find --show "$work/pv")" && for name in a b; do lvcreate -an -Zn -l1 -n $name vg; done; } >"$work/log" 2>&1
    compare 0 vgname=vg vg_access_mode=system_id
    compare 0 vgname=vg lvname=b vg_access_mode=system_id
    compare 6 vgname=vg lvname=none vg_access_mode=system_id
    compare 1 vgname=none vg_access_mode=system_id
    vgchange -qq -y --systemid '' vg
    compare 2 vgname=vg vg_access_mode=tagging
    echo 'activation { volume_list = [] }' >/etc/lvm/lvmlocal.conf
    compare 0 vgname=vg vg_access_mode=tagging tag=here
}

iscsi() {
    local theirs=iSCSITarget target=(implementation=tgt iqn=iqn.2026-01.local.crm:t)
    look() { tgtadm -m target -o show; tgtadm -m account -o show; tgtadm -m target -o show -t 5 | grep Burst; }
    systemctl stop tgt
    compare 1 "${target[@]}" tid=5
    systemctl start tgt
    compare 0 "${target[@]}" tid=5
    compare 0 "${target[@]}" tid=5 allowed_initiators='192.168.8.0/24 192.168.9.1' \
        incoming_username=user incoming_password=secret additional_parameters=MaxBurstLength=65536
    compare 6 "${target[@]}"
}

for suite in "${@:2}"; do "$suite"; done
rm -rf --one-file-system "$work"
exit $failed
