"""Changes files at random (`tree.py SEED`), or describes them (`tree.py`). It runs as root in a session."""

import hashlib
import mmap
import os
import random
import shutil
import stat
import sys
from collections.abc import Callable
from contextlib import suppress

TOPS = [b"/srv", b"/usr/share/perl5/Debconf", b"/etc/apt", b"/usr/share/base-files"]
NAMES = [b"a", b"b", b"c d", b"-e", b"line\nbreak", b"\xff\xfe", "é".encode(), b"x" * 255, b"a.b", b"a (deleted)"]


def walk(top: bytes) -> list[bytes]:
    return sorted(os.path.join(folder, name) for folder, folders, files in os.walk(top) for name in folders + files)


def describe(path: bytes, first_names: dict[tuple[int, int], bytes]) -> object:
    found = os.lstat(path)
    about: list[object] = [path, oct(found.st_mode), found.st_uid, found.st_gid, found.st_mtime_ns]
    if stat.S_ISLNK(found.st_mode):
        about.append(os.readlink(path))
    elif stat.S_ISREG(found.st_mode):
        with open(path, "rb") as file:
            about += [hashlib.file_digest(file, "md5").hexdigest(), found.st_size - found.st_blocks * 512 > 1 << 20]
        first_name = first_names.setdefault((found.st_dev, found.st_ino), path)
        about += [first_name, [(name, os.getxattr(path, name)) for name in os.listxattr(path)]]
    return about


def write(path: bytes, offset: int) -> None:
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK), "wb") as file:
        file.seek(offset)
        file.write(random.randbytes(random.choice([0, 10, 10, 3000, 20_000, 400_000])))


def write_unseen(path: bytes, other: bytes) -> None:
    """Writes through a name that goes away again, or through a mapping, and sets the time back."""
    before = os.lstat(path)
    if random.getrandbits(1):
        os.link(path, other)
        write(other, 0)
        os.remove(other)
    else:
        with open(path, "r+b") as file, mmap.mmap(file.fileno(), 0) as memory:
            memory[0] ^= 1
    os.utime(path, ns=(0, before.st_mtime_ns)) if random.getrandbits(1) else None


def replace_by_folder(path: bytes) -> None:
    shutil.rmtree(path) if os.path.isdir(path) else os.remove(path)
    os.mkdir(path)


def change() -> None:
    top = random.choice([top for top in TOPS if os.path.isdir(top)])
    paths = [path for path in walk(top) if not os.path.islink(path)]
    new = os.path.join(random.choice([top, *filter(os.path.isdir, paths)]), random.choice(NAMES))
    old, file = random.choice(paths or [new]), random.choice([*filter(os.path.isfile, paths)] or [new])
    actions: list[Callable[[], object]] = [
        lambda: write(new, 0),
        lambda: write(file, random.choice([0, 5000, 5 << 20])),
        lambda: write_unseen(file, new),
        lambda: os.truncate(file, 7),
        lambda: os.mkdir(new),
        lambda: os.mkfifo(new),
        lambda: os.symlink(b"/nowhere/" + random.choice(NAMES), new),
        lambda: os.link(file, new),
        lambda: os.rename(old, new),
        lambda: os.remove(file),
        lambda: shutil.rmtree(old) if os.path.isdir(old) else os.remove(old),
        lambda: replace_by_folder(old),
        lambda: os.chmod(old, random.choice([0, 0o4755, 0o1777, 0o640])),
        lambda: os.chown(old, random.randrange(3000), random.randrange(3000)),
        lambda: os.utime(old, ns=(0, random.randrange(-(10**18), 2 * 10**18))),
        lambda: os.setxattr(file, "user.note", random.randbytes(5)),
    ]
    with suppress(OSError, ValueError):
        random.choice(actions)()


if len(sys.argv) > 1:
    random.seed(sys.argv[1])
    for _ in range(random.choice([1, 1, 3, 30])):
        change()
else:
    names: dict[tuple[int, int], bytes] = {}
    print(*(describe(path, names) for top in TOPS for path in walk(top)), sep="\n")
