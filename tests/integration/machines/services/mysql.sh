# What Galera and the replication of MariaDB need. The arguments of `create` are settings.
# The agent for MariaDB elects no primary before there is a first transaction id.
create() {
    install -d -o mysql /run/mysqld /var/log/mysql
    mariadbd --user=mysql --bootstrap <<END
flush privileges;
create database app;
insert into mysql.gtid_slave_pos values (0, 1, 1, 1);
grant all on app.* to app identified by 'app';
grant all on *.* to copy identified by 'copy', copy@localhost identified by 'copy';
END
    printf '%s\n' '[mysqld]' bind-address=0.0.0.0 skip-name-resolve binlog_format=row "$@" \
        >/etc/mysql/mariadb.conf.d/99-cluster.cnf
}
status_is() { [ "$(mariadb -Nse "show status like '$1'" | cut -f2)" = "$2" ]; }
