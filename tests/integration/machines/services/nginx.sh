# nginx as a systemd unit. It stores files in a directory that all nodes see.
prepare() {
    install -d -m 777 /lab/data
    echo "server { listen ${PORT:-80}; root /lab/data; dav_methods PUT; autoindex on; }" >/etc/nginx/sites-enabled/default
}
configuration() { unit nginx; }
