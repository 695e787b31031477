# Samba as a systemd unit. Its share is a directory that all nodes see.
prepare() {
    install -d -m 777 /lab/data
    printf '%s\n' '[global]' 'map to guest = bad user' '[data]' 'path = /lab/data' 'guest ok = yes' \
        'read only = no' >/etc/samba/smb.conf
}
configuration() { unit smbd; }
