# A virtual machine that migrates live. All nodes see its disk. Its serial port leads to the client.
prepare() {
    bash /lab/ssh.sh
    bash /lab/libvirt.sh
    chmod 666 /lab/guest.img
    echo 'dynamic_ownership = 0' >>/etc/libvirt/qemu.conf
    systemctl restart libvirtd
    cat >/etc/guest.xml <<END
<domain type='qemu'>
  <name>guest</name>
  <uuid>00000000-0000-4000-8000-000000000001</uuid>
  <memory unit='MiB'>16</memory>
  <os><type arch='x86_64'>hvm</type></os>
  <devices>
    <disk type='file'><driver type='raw' cache='none'/><source file='/lab/guest.img'/><target dev='vda'/></disk>
    <serial type='tcp'><source mode='connect' host='192.168.7.9' service='7000'/></serial>
  </devices>
</domain>
END
}
configuration() {
    # libvirt cannot see that the directory of the disk is shared.
    echo 'primitive service VirtualDomain params config=/etc/guest.xml hypervisor="qemu:///system"' \
        'migration_transport=ssh migrate_options=--unsafe force_stop=true' \
        'meta allow-migrate=true op monitor interval=10s'
}
