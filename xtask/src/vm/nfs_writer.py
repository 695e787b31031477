"""Appends numbered lines to a locked file on /mnt, and prints each wait of over a second.

Any error ends the program. On SIGTERM it leaves the number of acknowledged lines in /tmp/count.
"""
import fcntl
import os
import signal
import time

signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
file = os.open("/mnt/lines", os.O_CREAT | os.O_WRONLY | os.O_SYNC, 0o666)
fcntl.lockf(file, fcntl.LOCK_EX)
count = 0
while not signal.sigtimedwait([signal.SIGTERM], 0.2):
    count, start = count + 1, time.monotonic()
    os.write(file, b"%d\n" % count)
    if time.monotonic() - start > 1:
        print(f"{time.monotonic() - start:.1f}", flush=True)
with open("/tmp/count", "w") as out:
    print(count, file=out)
