"""Uses a share all the time, with the kernel's client. /mnt is NFS 4, and /srv is NFS 3.

`KIND TIME` is printed when an operation ends that has waited for more than a second. The clock is
that of `address`, which is printed when the service address answers again. Any error ends the
program: a write under a lock of NFS 4 fails if the lock was not reclaimed.
"""
import fcntl
import os
import socket
import threading
import time


def locked(path):
    file = os.open(path, os.O_CREAT | os.O_WRONLY | os.O_SYNC, 0o666)
    fcntl.lockf(file, fcntl.LOCK_EX)
    return file


def answers():
    while True:
        with socket.socket() as probe:
            probe.settimeout(0.2)
            if probe.connect_ex(("192.168.7.200", 2049)) == 0:
                return
        time.sleep(0.05)


def repeat(kind, operation):
    for number in range(20_000):
        start = time.monotonic()
        try:
            operation(number)
        except OSError as error:
            os.write(2, f"{kind}: {error}\n".encode())
            os._exit(1)
        if time.monotonic() - start > 1:
            os.write(1, f"{kind} {time.monotonic():.2f}\n".encode())
        time.sleep(0.3)


plain, held, held3 = os.open("/mnt/plain", os.O_CREAT | os.O_WRONLY | os.O_SYNC), locked("/mnt/held"), locked("/srv/held3")
for job in dict(address=lambda _: answers(), write=lambda _: os.write(plain, b"x"), lock=lambda _: os.write(held, b"x"),
                open=lambda n: os.close(os.open(f"/mnt/new{n}", os.O_CREAT | os.O_WRONLY))).items():
    threading.Thread(target=repeat, args=job).start()
