"""Reads the disks in pools from the host, behind the product's back."""
import errno
import hashlib
import mmap
import os

BLOCK = 4096
# The blocks that are not zero, by their numbers.
Image = dict[int, bytes]


def blocks_of(data: bytes, offset: int = 0) -> Image:
    zero = bytes(BLOCK)
    starts = (at for at in range(0, len(data), BLOCK) if not data.startswith(zero, at))
    return {(offset + at) // BLOCK: data[at:at + BLOCK] for at in starts}


def read_image(path: str, size: int) -> Image:
    """The first bytes of a file, past the cache."""
    fd = os.open(path, os.O_RDONLY | os.O_DIRECT)
    buffer, at = mmap.mmap(-1, 1 << 18), 0
    found: Image = {}
    try:
        while (at := os.lseek(fd, at, os.SEEK_DATA)) < size:
            end = min(os.lseek(fd, at, os.SEEK_HOLE), size)
            whole_blocks = -((at - end) // BLOCK) * BLOCK
            count = os.preadv(fd, [memoryview(buffer)[:whole_blocks]], at)
            found.update(blocks_of(buffer[:count], at))
            at += count
    except OSError as error:
        # That error only says that no more data follows.
        if error.errno != errno.ENXIO:
            raise
    finally:
        os.close(fd)
    return found


def checksum(image: Image) -> str:
    digest = hashlib.sha256()
    for number, block in sorted(image.items()):
        digest.update(number.to_bytes(8, "big") + block)
    return digest.hexdigest()


def has_ext4(image: Image) -> bool:
    return image.get(0, b"")[1080:1082] == b"\x53\xef"
