"""client.py SERVICE write|read|watch: a client that counts.

write  stores rising numbers at the service address, and prints `TIME NUMBER` for each that was
       acknowledged
read   prints the numbers that the service has
watch  on a node: prints `FROM TO` for each span of time in which the node was the active one
"""
import itertools
import re
import signal
import socket
import socketserver
import struct
import subprocess
import sys
import time

ADDRESS = "192.168.7.200"
# Time limit of one write in seconds. The next one uses a new connection.
LIMIT = 0.5


def listens(host, port):
    socket.create_connection((host, port), 0.1).close()
    return True


class Service:
    """A connection. Unless a service says otherwise, a node is active while its server listens."""

    def __init__(self, host, limit):
        self.host, self.limit = host, limit
        listens(host, self.port)
        self.connect()

    def connect(self):
        pass

    def active(self):
        return listens(self.host, self.port)


class AllActive:
    """All nodes serve at the same time. Only one may have the address."""

    def active(self):
        with socket.socket() as probe:
            probe.bind((ADDRESS, 0))
        return True


class Sql(Service):
    def ask(self, statement):
        cursor = self.link.cursor()
        cursor.execute(statement)
        return [row[0] for row in cursor.fetchall()] if cursor.description else None

    def write(self, number, first):
        if first:
            self.ask("create table if not exists numbers (n int primary key)")
        self.ask(f"insert into numbers values ({number})")

    def read(self):
        return self.ask("select n from numbers")


class Postgres(Sql):
    port = 5432

    def connect(self):
        import psycopg2
        self.link = psycopg2.connect(host=self.host, user="postgres", connect_timeout=2, keepalives_idle=1,
                                     keepalives_interval=1, tcp_user_timeout=int(self.limit * 1000))
        self.link.autocommit = True

    def active(self):
        return self.ask("select pg_is_in_recovery()") == [False]


class Maria(Sql):
    port = 3306

    def connect(self):
        import pymysql
        self.link = pymysql.connect(host=self.host, user="app", password="app", database="app", autocommit=True,
                                    connect_timeout=self.limit, read_timeout=self.limit)

    def active(self):
        return self.ask("select @@read_only") == [0]


class Galera(AllActive, Maria):
    pass


class Redis(Service):
    port = 6379

    def connect(self):
        import redis
        self.link = redis.Redis(self.host, socket_timeout=self.limit, single_connection_client=True)

    def replicas(self):
        return self.link.info("replication")["connected_slaves"]

    def write(self, number, first):
        self.link.sadd("numbers", number)
        # The agent may promote any replica, so all that are connected must have it.
        wanted = max(1, self.replicas())
        if self.link.wait(wanted, 100) < wanted:
            raise OSError("not replicated")

    def read(self):
        return self.link.smembers("numbers")

    def active(self):
        # Each server starts as a primary without replicas, which acknowledges nothing here.
        return self.link.info("replication")["role"] == "master" and self.replicas() > 0


class Rabbit(AllActive, Service):
    port = 5672

    def connect(self):
        import pika
        self.stored = pika.BasicProperties(delivery_mode=2)
        self.link = pika.BlockingConnection(pika.ConnectionParameters(
            self.host, stack_timeout=2 * self.limit, heartbeat=0,
            tcp_options={"TCP_USER_TIMEOUT": int(self.limit * 1000), "TCP_KEEPIDLE": 1, "TCP_KEEPINTVL": 1})).channel()
        self.link.confirm_delivery()

    def write(self, number, first):
        if first:
            self.link.queue_declare("numbers", durable=True)
        self.link.basic_publish("", "numbers", str(number), self.stored, mandatory=True)

    def read(self):
        bodies = (body for _, _, body in self.link.consume("numbers", inactivity_timeout=5))
        return itertools.takewhile(bool, bodies)


class Samba(Service):
    port = 445

    def ask(self, command):
        return subprocess.run(["smbclient", "-N", f"//{self.host}/data", "-c", command], check=True,
                              capture_output=True, timeout=self.limit).stdout

    def write(self, number, first):
        self.ask(f"put /etc/hostname n{number}")

    def read(self):
        return re.findall(rb" n(\d+) ", self.ask("ls"))


class Web(Service):
    port = 80

    def ask(self, method, path, body=None):
        from urllib.request import Request, urlopen
        return urlopen(Request(f"http://{self.host}/{path}", body, method=method), timeout=self.limit).read()

    def write(self, number, first):
        self.ask("PUT", f"n{number}", b"x")

    def read(self):
        return re.findall(rb'"n(\d+)"', self.ask("GET", ""))


class Guest:
    """The guest of guest.s counts by itself."""

    def __init__(self, host, limit):
        import libvirt
        libvirt.registerErrorHandler(lambda *_: None, None)
        self.libvirt, self.link = libvirt, None

    def read(self):
        with open("/lab/guest.img", "rb") as disk:
            return range(1 + struct.unpack_from("<I", disk.read(), 512)[0])

    def active(self):
        self.link = self.link or self.libvirt.openReadOnly("qemu:///system")
        return bool(self.link.listAllDomains(self.libvirt.VIR_CONNECT_LIST_DOMAINS_RUNNING))


class SerialPort(socketserver.StreamRequestHandler):
    def handle(self):
        record = b""
        while byte := self.rfile.read(1):
            record = record[-7:] + byte
            if len(record) == 8 and record.startswith(b"NEXT"):
                say(time.time(), struct.unpack_from("<I", record, 4)[0])


def say(*words):
    sys.stdout.write(" ".join(map(str, words)) + "\n")
    sys.stdout.flush()


def repeat(service, host, pause, step):
    """Yields the results of `step`, and None for an error. Errors are expected during a failover."""
    link, last = None, ""
    while True:
        try:
            link = link or service(host, LIMIT)
            yield step(link)
        except Exception as error:
            if repr(error) != last:
                print(last := repr(error), file=sys.stderr, flush=True)
            link = None
            yield None
        time.sleep(pause)


def write(service):
    if service is Guest:
        socketserver.ThreadingTCPServer(("", 7000), SerialPort).serve_forever()
    numbers, first = itertools.count(1), True

    def step(link):
        link.write(number := next(numbers), first)
        return number

    for number in filter(None, repeat(service, ADDRESS, 0.05, step)):
        first = False
        say(time.time(), number)


def read(service):
    say(*map(int, service(ADDRESS, 30).read()))


def watch(service):
    since = None
    for asked in repeat(service, "127.0.0.1", 0.2, lambda link: time.time() * link.active()):
        if since and asked:
            say(since, asked)
        since = asked and time.time()


SERVICES = dict(pgsql=Postgres, paf=Postgres, mariadb=Maria, galera=Galera, redis=Redis, rabbitmq=Rabbit,
                samba=Samba, nginx=Web, haproxy=Web, guest=Guest)
signal.alarm(3600)
dict(write=write, read=read, watch=watch)[sys.argv[2]](SERVICES[sys.argv[1]])
