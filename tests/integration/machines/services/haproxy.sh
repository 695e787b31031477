# HAProxy as a systemd unit, in front of an nginx on each node.
prepare() {
    PORT=8080 bash /lab/service.sh nginx prepare
    systemctl -q enable --now nginx
    printf '%s\n' 'listen web' 'bind :80' 'server here 127.0.0.1:8080' >>/etc/haproxy/haproxy.cfg
}
configuration() { unit haproxy; }
