global { usage-count no; }
common {
    disk { resync-rate 40M; }
    net {
        protocol C;
        shared-secret
            "hunter2";
    }
}
resource files {
    volume 0 {
        device minor 0;
        disk /dev/vg/state;
        meta-disk internal;
    }
    volume 1 { device /dev/drbd1 minor 1; disk /dev/vg/share; }
    on alpha { address 192.0.2.1:7788; }
    on delta {
        address ipv6 [2001:db8::2]:7788;
        volume 1 { disk /dev/sdb; }
    }
}
resource "db" {
    device /dev/drbd2;
    disk /dev/vg/db;
    net { allow-two-primaries; }
    on alpha { node-id 0; }
    on delta { node-id 1; }
    on omega { disk none; }
    connection {
        host alpha port 7790;
        host delta port 7790;
    }
}
resource far {
    device /dev/drbd10;
    stacked-on-top-of db { address 192.0.2.9:7799; }
    on omega { disk /dev/sdc; address 192.0.2.3:7799; }
}
