#!/usr/bin/env python3
"""acks.py DEVICE THREADS: writes numbered blocks past the cache, until the machine loses power.

It prints `SUB N` before it writes block N, and `ACK N` when the write has returned.
"""

import itertools
import mmap
import os
import sys
import threading
import time
from collections.abc import Iterator

BLOCK = 4096


def write(device: int, numbers: Iterator[int], lock: threading.Lock) -> None:
    # O_DIRECT needs memory that is aligned to a page.
    block = mmap.mmap(-1, BLOCK)
    while True:
        with lock:
            number = next(numbers)
        os.write(1, b"SUB %d\n" % number)
        block.seek(0)
        block.write(b"acknowledged %010d\n" % number * 170)
        os.pwritev(device, [memoryview(block)], number * BLOCK)
        os.write(1, b"ACK %d\n" % number)
        time.sleep(0.05)


def main() -> None:
    shared = os.open(sys.argv[1], os.O_RDWR | os.O_DIRECT), itertools.count(), threading.Lock()
    for _ in range(int(sys.argv[2])):
        threading.Thread(target=write, args=shared).start()


if __name__ == "__main__":
    main()
