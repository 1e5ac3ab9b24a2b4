"""A directory as the context of a build: a tar archive with its names, modes, times and contents."""

import os
import stat
import tarfile
from collections.abc import Iterator
from pathlib import Path

from ._dockerignore import Patterns

IGNORE_FILE = ".dockerignore"


def _kept(top: Path, patterns: Patterns, folder: str = "", above: frozenset[int] = frozenset()) -> Iterator[str]:
    """Yields the paths that are not excluded and their directories, in order."""
    for entry in sorted(os.scandir(top / folder), key=lambda entry: os.fsencode(entry.name)):
        path = folder + entry.name
        is_excluded, matched = patterns.excludes(path, above)
        within: list[str] = []
        if entry.is_dir(follow_symlinks=False) and (not is_excluded or (patterns.may_keep_within(path) and os.access(entry, os.R_OK))):
            within = list(_kept(top, patterns, f"{path}/", matched))
        if within or not is_excluded:
            yield path
            yield from within


def _add(archive: tarfile.TarFile, name: str, path: Path) -> None:
    status = path.lstat()
    header = tarfile.TarInfo(name)
    header.mtime = max(0, status.st_mtime_ns // 10**9)
    # Windows has no modes, and Docker gives its files this one.
    header.mode = 0o755 if os.name == "nt" else stat.S_IMODE(status.st_mode)
    if stat.S_ISREG(status.st_mode):
        header.size = status.st_size
        with path.open("rb") as content:
            archive.addfile(header, content)
        return
    if stat.S_ISDIR(status.st_mode):
        header.type = tarfile.DIRTYPE
    elif stat.S_ISLNK(status.st_mode):
        header.type = tarfile.SYMTYPE
        header.mode = 0o777
        header.linkname = os.readlink(path).replace(os.sep, "/")
    else:
        raise ValueError(f"{path} is not a file, a directory or a link; exclude it in {IGNORE_FILE}")
    archive.addfile(header)


def pack(folder: Path, dockerfile: Path | None, destination: Path) -> None:
    """Writes the archive of a directory. An ignore file beside the Dockerfile replaces that of the directory."""
    has_own = dockerfile is not None and Path(f"{dockerfile}{IGNORE_FILE}").exists()
    file = Path(f"{dockerfile}{IGNORE_FILE}") if has_own else folder / IGNORE_FILE
    patterns = Patterns(file.read_bytes().decode(errors="surrogateescape") if file.exists() else "", str(file))
    paths = list(_kept(folder, patterns))
    with tarfile.open(destination, "w", format=tarfile.GNU_FORMAT, encoding="utf-8") as archive:
        for path in paths:
            # The node would apply the file that was replaced.
            if not (has_own and path == IGNORE_FILE):
                _add(archive, path, folder / path)


def pack_whole(path: Path, name: str, destination: Path) -> None:
    """Writes the archive of a file, or of a directory with all that is in it, under another name."""
    with tarfile.open(destination, "w", format=tarfile.GNU_FORMAT, encoding="utf-8") as archive:
        _add(archive, name, path)
        if path.is_dir():
            for within in _kept(path, Patterns("", IGNORE_FILE)):
                _add(archive, f"{name}/{within}", path / within)
