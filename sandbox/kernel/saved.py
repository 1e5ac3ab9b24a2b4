"""The saved state of a session.

It is one file: the length of its index, the index in JSON, the contents of the files, and the variables. Large files and
buffers are parts of their own, in a folder where each has the name of its hash. A part that an earlier run has left is not left
again. If there are many small files, such as those of a package, they share a part, a pack.
"""

import errno
import hashlib
import json
import os
import shutil
import stat
from contextlib import suppress
from typing import Any

OWN = "__session__"
"""Folder of the kernel's own files. It is not part of the session."""
STATE, PARTS = f"{OWN}/state", f"{OWN}/parts"
SKIPPED = {"__pycache__", ".cache", ".npm"}
LARGE = 256 << 10
"""Size in bytes from which a file or a buffer is a part."""
MOST_NEW, MOST = 100, 1000
"""Maximum number of parts that a run can leave, and that a session can have."""
PACK, MOST_PACKS = 32 << 10, 64
"""Size in bytes from which small files become a pack, and the number of packs at which all are merged."""
MEMORY = int(os.environ.pop("QUORUN_MEMORY_KB", "0")) << 10
"""Memory limit in bytes, if it is known."""
RESERVE = 1 << 20
"""Space in bytes that code cannot fill, so that the session can still be saved and restored."""
to_json = json.JSONEncoder(separators=(",", ":")).encode
"""Encoder that stays as it is if code changes the module `json`."""


def remove(paths: list[str]) -> None:
    """Removes files, and folders with all that is in them."""
    for path in paths:
        if os.path.isdir(path) and not os.path.islink(path):
            os.chmod(path, stat.S_IRWXU)
            remove([f"{path}/{name}" for name in os.listdir(path)])
            os.rmdir(path)
        elif os.path.lexists(path):
            os.remove(path)


def remove_own() -> None:
    """Removes the kernel's folder. Most runs find no parts in it, so this needs fewer system calls than `remove`."""
    try:
        for name in os.listdir(OWN):
            path = f"{OWN}/{name}"
            (os.rmdir if path == PARTS else os.remove)(path)
        os.rmdir(OWN)
    except FileNotFoundError:
        remove([OWN] if os.path.islink(OWN) else [])
    except OSError:
        remove([OWN])


def read(entry: dict[str, Any]) -> bytes:
    """Returns the content of a file, with the size that it is listed with: a thread may still write to it."""
    with open(entry["path"], "rb") as file:
        return file.read(entry["size"]).ljust(entry["size"], b"\0")


def check_memory(size: int) -> None:
    """Raises an error if a new file of this size would exceed the memory limit, which would end the whole session."""
    folder = os.statvfs(".")
    # In a container the folder is a part of the memory.
    if folder.f_blocks * folder.f_frsize <= MEMORY:
        with open("/proc/self/statm", "rb") as file:
            resident, shared = map(int, file.read().split()[1:3])
        used = (resident - shared) * os.sysconf("SC_PAGESIZE") + (folder.f_blocks - folder.f_bfree) * folder.f_frsize
        if used + size + 4 * RESERVE > MEMORY:
            raise OSError(errno.ENOMEM, os.strerror(errno.ENOMEM))


class Folder:
    """Files of a session, and its variables in the form in which they are saved."""

    def __init__(self) -> None:
        self.variables: dict[str, bytes] = {}
        """Variables by the name of their context."""
        self.buffers: dict[str, list[str]] = {}
        """Hashes of the parts that belong to the variables."""
        self.contents: dict[str, list[bytearray]] = {}
        """Contents of these parts, until the variables are restored."""
        self.parts: dict[str, int] = {}
        """Hashes and sizes of the parts of the last state."""
        self.packed: dict[bytes, tuple[str, int]] = {}
        """Pack and offset of contents, by their hash."""
        self.new: dict[str, int] = {}
        """Hashes and sizes of the parts of variables that the current run has left."""
        self.modes: dict[str, int] = {}
        """Permissions of the files in the last state, by their paths."""
        self.reserve: Any = None
        """File without a name that takes up the reserve."""

    def keep_reserve(self) -> None:
        """Takes the reserve, if it has been given up and there is room."""
        with suppress(OSError):
            if self.reserve is None:
                reserve = open(os.open(".", os.O_TMPFILE | os.O_WRONLY, 0o600), "wb", buffering=0)  # noqa: SIM115
                self.reserve = reserve
                os.posix_fallocate(reserve.fileno(), 0, RESERVE)

    def use_reserve(self) -> None:
        """Gives up the reserve if the folder is nearly full."""
        folder = os.statvfs(".")
        if self.reserve and folder.f_bavail * folder.f_frsize < RESERVE:
            # Code may have closed its descriptor.
            with suppress(OSError):
                self.reserve.close()
            self.reserve = None

    def restore(self, skipped: set[str], with_variables: bool) -> dict[str, Any]:
        """Unpacks the files but those that the request brings. Returns what else was saved."""
        if not os.path.exists(STATE):
            return {}
        with open(STATE, "rb") as state:
            index: dict[str, Any] = json.loads(state.read(int.from_bytes(state.read(8), "big")))
            files = index.pop("files")
            for entry in files:
                part = entry.get("part")
                content = b"" if part else state.read(entry["size"])
                if "offset" in entry:
                    with open(f"{PARTS}/{part}", "rb") as pack:
                        content = os.pread(pack.fileno(), entry["size"], entry["offset"])
                    self.packed[hashlib.sha256(content).digest()] = part, entry["offset"]
                    part = None
                if entry["path"] in skipped:
                    continue
                if entry.get("link") and entry["link"] not in skipped:
                    os.link(entry["link"], entry["path"])
                else:
                    restore_file(entry, content, part and f"{PARTS}/{part}")
            self.variables = {name: state.read(size) for name, size in index.pop("variables").items()}
            self.parts, self.buffers = index.pop("parts"), index.pop("buffers")
            if with_variables:
                self.contents = {context: [self.read_part(name) for name in names] for context, names in self.buffers.items()}
            # A folder may be read-only, and its time changes with each file in it.
            for entry in reversed(files):
                if entry["path"] not in skipped:
                    os.utime(entry["path"], ns=(entry["mtime"], entry["mtime"]), follow_symlinks=False)
                    if not stat.S_ISLNK(entry["mode"]):
                        os.chmod(entry["path"], stat.S_IMODE(entry["mode"]))
        self.note_modes(files)
        return index

    def read_part(self, name: str) -> bytearray:
        content = bytearray(self.parts[name])
        with open(f"{PARTS}/{name}", "rb") as file:
            file.readinto(content)
        return content

    def forget(self, context: str) -> None:
        """Removes the variables of a context."""
        for part in self.variables, self.buffers, self.contents:
            part.pop(context, None)

    def note_modes(self, files: list[dict[str, Any]]) -> None:
        self.modes = {entry["path"]: stat.S_IMODE(entry["mode"]) for entry in files if stat.S_ISREG(entry["mode"])}

    def keep_modes(self, paths: list[str]) -> None:
        """Gives the files that a request has replaced the permissions that they had."""
        for path in self.modes.keys() & paths:
            os.chmod(path, self.modes[path])

    def begin_save(self) -> None:
        """Prepares for `add` and `save`."""
        os.makedirs(PARTS, exist_ok=True)
        self.new = {}

    def drop_new(self) -> None:
        """Takes back all calls of `add` in this run."""
        remove([f"{PARTS}/{name}" for name in os.listdir(PARTS)])
        self.new = {}

    def save(self, about: dict[str, Any]) -> dict[str, int]:
        """Leaves the state. Returns the hashes and sizes of all parts that belong to it."""
        closed: list[dict[str, Any]] = []
        try:
            return self.write(about, closed)
        finally:
            for entry in reversed(closed):
                with suppress(OSError):
                    os.chmod(entry["path"], stat.S_IMODE(entry["mode"]))

    def write(self, about: dict[str, Any], closed: list[dict[str, Any]]) -> dict[str, int]:
        sizes = self.parts | self.new
        parts = {name: sizes[name] for names in self.buffers.values() for name in names}
        files = self.entries(parts, closed)
        self.pack([entry for entry in files if stat.S_ISREG(entry["mode"]) and entry["size"] and "part" not in entry], parts)
        sizes = {name: len(variables) for name, variables in self.variables.items()}
        about = {**about, "files": files, "parts": parts, "buffers": self.buffers, "variables": sizes}
        index = to_json(about).encode()
        with open(STATE, "wb") as state:
            state.write(len(index).to_bytes(8, "big") + index)
            for entry in files:
                if stat.S_ISLNK(entry["mode"]):
                    state.write(os.fsencode(os.readlink(entry["path"])))
                elif entry["size"] and "part" not in entry:
                    state.write(read(entry))
            state.writelines(self.variables.values())
        self.parts = parts
        self.note_modes(files)
        return parts

    def pack(self, files: list[dict[str, Any]], parts: dict[str, int]) -> None:
        """Finds the pack of each file. Those without one become a new pack, if they are large enough together."""
        contents: dict[bytes, list[dict[str, Any]]] = {}
        for entry in files:
            contents.setdefault(hashlib.sha256(read(entry)).digest(), []).append(entry)
        used: dict[str, int] = {}
        for content in contents.keys() & self.packed.keys():
            pack = self.packed[content][0]
            used[pack] = used.get(pack, 0) + contents[content][0]["size"]
        kept = {pack for pack, size in used.items() if 2 * size >= self.parts[pack] and len(used) < MOST_PACKS}
        parts.update((pack, self.parts[pack]) for pack in kept)
        self.packed = {content: place for content, place in self.packed.items() if place[0] in kept}
        new = {content: entries[0] for content, entries in contents.items() if content not in self.packed}
        if sum(entry["size"] for entry in new.values()) > PACK:
            offsets = {}
            with open(f"{OWN}/pack", "wb") as file:
                for content, entry in new.items():
                    offsets[content] = file.tell()
                    file.write(read(entry))
            name = self.add_file(file.name, parts)
            self.packed.update((content, (name, offset)) for content, offset in offsets.items())
        for content in contents.keys() & self.packed.keys():
            for entry in contents[content]:
                entry["part"], entry["offset"] = self.packed[content]

    def entries(self, parts: dict[str, int], closed: list[dict[str, Any]]) -> list[dict[str, Any]]:
        """Returns all files and folders. Large files become parts, as long as there is room.

        Those that their owner may not read are made readable, and added to `closed`.
        """
        files: list[dict[str, Any]] = []
        linked: dict[int, dict[str, Any]] = {}
        for folder, folders, names in os.walk(".", onerror=fail):
            folders[:] = sorted(set(folders) - SKIPPED - ({OWN} if folder == "." else set()))
            for name in sorted([*names, *folders]):
                path = os.path.normpath(os.path.join(folder, name))
                status = os.lstat(path)
                kind = stat.S_IFMT(status.st_mode)
                if kind not in {stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK, stat.S_IFIFO}:
                    continue
                size = status.st_size if kind in {stat.S_IFREG, stat.S_IFLNK} else 0
                entry = {"path": path, "mode": status.st_mode, "size": size, "mtime": status.st_mtime_ns}
                if kind == stat.S_IFREG and status.st_nlink > 1 and linked.setdefault(status.st_ino, entry) is not entry:
                    first = linked[status.st_ino]
                    entry |= {"mode": first["mode"], "link": first["path"]}
                needed = {stat.S_IFREG: stat.S_IRUSR, stat.S_IFDIR: stat.S_IRUSR | stat.S_IXUSR}.get(kind, 0)
                if needed & ~status.st_mode:
                    os.chmod(path, stat.S_IMODE(status.st_mode) | needed)
                    closed.append(entry)
                if kind == stat.S_IFREG and size >= LARGE and len(parts) < MOST and len(os.listdir(PARTS)) < MOST_NEW - 1:
                    entry["part"] = self.add_file(path, parts)
                files.append(entry)
        return files

    def add(self, pieces: list[memoryview]) -> str:
        """Makes bytes of the variables a part, unless they have been saved. Returns its hash."""
        digest = hashlib.sha256()
        for piece in pieces:
            digest.update(piece)
        name = digest.hexdigest()
        if name not in self.parts and name not in self.new:
            size = sum(map(len, pieces))
            check_memory(size)
            with open(f"{PARTS}/{name}", "wb") as file:
                file.writelines(pieces)
            self.new[name] = size
        return name

    def add_file(self, path: str, parts: dict[str, int]) -> str:
        """Makes a file a part. Returns its hash."""
        with open(path, "rb") as file:
            name = hashlib.file_digest(file, "sha256").hexdigest()
        if name not in self.parts and not os.path.exists(f"{PARTS}/{name}"):
            os.link(path, f"{PARTS}/{name}")
        parts[name] = os.path.getsize(path)
        return name


def fail(error: OSError) -> None:
    raise error


def restore_file(entry: dict[str, Any], content: bytes, part: str | None) -> None:
    """Creates a file, folder or link of the state."""
    path, mode = entry["path"], entry["mode"]
    os.makedirs(os.path.dirname(path) or ".", exist_ok=True)
    if stat.S_ISLNK(mode):
        return os.symlink(os.fsdecode(content), path)
    if stat.S_ISDIR(mode):
        os.makedirs(path, exist_ok=True)
    elif stat.S_ISFIFO(mode):
        os.mkfifo(path)
    elif part is None:
        with open(path, "wb") as file:
            file.write(content)
    elif os.stat(part).st_nlink == 1:
        os.link(part, path)
    else:
        # Another file has the same content.
        shutil.copyfile(part, path)
