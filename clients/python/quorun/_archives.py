"""Files that travel together as tar archives."""

import tarfile
from collections.abc import Iterable, Iterator, Sequence
from io import BytesIO
from pathlib import Path

File = tuple[str, bytes]

AMBIGUOUS = "a str can mean a name or a content: pass a Path or bytes"
_END = tarfile.RECORDSIZE + 2 * tarfile.BLOCKSIZE
"""Most that the end of an archive takes, in bytes."""
_OVERHEAD = 2560
"""Most that a file takes in an archive beside its name and its content, in bytes."""


def read(content: bytes | Path) -> bytes:
    if isinstance(content, str):
        raise TypeError(AMBIGUOUS)
    return content.read_bytes() if isinstance(content, Path) else content


def groups(files: Iterable[File], max_bytes: int, max_files: int | None = None) -> Iterator[list[File]]:
    """Yields consecutive files whose archive stays within the limits. A larger file is alone."""
    group: list[File] = []
    room = max_bytes - _END
    for name, content in files:
        size = len(name.encode()) + len(content) + _OVERHEAD
        if group and (size > room or len(group) == max_files):
            yield group
            group = []
            room = max_bytes - _END
        group.append((name, content))
        room -= size
    if group:
        yield group


def pack(files: Sequence[File], mode: int = 0o644) -> bytes:
    packed = BytesIO()
    with tarfile.open(fileobj=packed, mode="w", format=tarfile.GNU_FORMAT, encoding="utf-8") as archive:
        for name, content in files:
            # The format would cut these off.
            if "\0" in name or name.endswith("/"):
                raise ValueError(f"{name!r} is not the path of a file")
            header = tarfile.TarInfo(name)
            header.mode = mode
            header.size = len(content)
            archive.addfile(header, BytesIO(content))
    return packed.getvalue()


def unpack(packed: bytes) -> dict[str, bytes]:
    """Returns the regular files of an archive."""
    with tarfile.open(fileobj=BytesIO(packed), mode="r:", encoding="utf-8") as archive:
        return {entry.name: packed[entry.offset_data : entry.offset_data + entry.size] for entry in archive if entry.isfile()}
