"""The saved state of a session.

It is one file: the length of its index, the index in JSON, the contents of the files, and the variables. Large files and
buffers are parts of their own, in a folder where each has the name of its hash. A part that an earlier run has left is not left
again. If there are many small files, such as those of a package, they share a part, a pack.
"""

import hashlib
import json
import os
import shutil
import stat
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


def remove(paths: list[str]) -> None:
    """Removes files, and folders with all that is in them."""
    for path in paths:
        if os.path.isdir(path) and not os.path.islink(path):
            shutil.rmtree(path)
        elif os.path.lexists(path):
            os.remove(path)


def remove_own() -> None:
    """Removes the kernel's folder. Most runs find no parts in it, so this needs fewer system calls than `remove`."""
    try:
        for name in os.listdir(OWN):
            path = f"{OWN}/{name}"
            (os.rmdir if path == PARTS else os.remove)(path)
        os.rmdir(OWN)
    except OSError:
        remove([OWN])


def read(entry: dict[str, Any]) -> bytes:
    """Returns the content of a file, with the size that it is listed with: a thread may still write to it."""
    with open(entry["path"], "rb") as file:
        return file.read(entry["size"]).ljust(entry["size"], b"\0")


class Folder:
    """Files of a session, and its variables in the form in which they are saved."""

    def __init__(self) -> None:
        self.variables: dict[str, bytes] = {}
        """Variables by the name of their context."""
        self.buffers: dict[str, list[memoryview | str]] = {}
        """Large buffers of the variables, or the hashes of those that have been saved."""
        self.parts: dict[str, int] = {}
        """Hashes and sizes of the parts of the last state."""
        self.packed: dict[bytes, tuple[str, int]] = {}
        """Pack and offset of contents, by their hash."""

    def restore(self, skipped: set[str]) -> dict[str, Any]:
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
                if entry["path"] not in skipped:
                    restore_file(entry, content, part and f"{PARTS}/{part}")
            # A folder may be read-only, and its time changes with each file in it.
            for entry in reversed(files):
                if entry["path"] not in skipped and not stat.S_ISLNK(entry["mode"]):
                    os.chmod(entry["path"], stat.S_IMODE(entry["mode"]))
                    os.utime(entry["path"], ns=(entry["mtime"], entry["mtime"]))
            self.variables = {name: state.read(size) for name, size in index.pop("variables").items()}
        self.parts, self.buffers = index.pop("parts"), index.pop("buffers")
        return index

    def read_buffers(self, context: str) -> list[bytearray]:
        """Returns the large buffers of the variables of a context, after they have been restored."""
        buffers = []
        for name in self.buffers.get(context, []):
            if isinstance(name, str):
                buffer = bytearray(self.parts[name])
                with open(f"{PARTS}/{name}", "rb") as file:
                    file.readinto(buffer)
                buffers.append(buffer)
        return buffers

    def save(self, about: dict[str, Any]) -> dict[str, int]:
        """Leaves the state. Returns the hashes and sizes of all parts that belong to it."""
        os.makedirs(PARTS)
        parts: dict[str, int] = {}
        for buffers in self.buffers.values():
            buffers[:] = [self.add(buffer, parts) for buffer in buffers]
        files = self.entries(parts)
        self.pack([entry for entry in files if stat.S_ISREG(entry["mode"]) and entry["size"] and "part" not in entry], parts)
        sizes = {name: len(variables) for name, variables in self.variables.items()}
        about = {**about, "files": files, "parts": parts, "buffers": self.buffers, "variables": sizes}
        index = json.dumps(about).encode()
        with open(STATE, "wb") as state:
            state.write(len(index).to_bytes(8, "big") + index)
            for entry in files:
                if stat.S_ISLNK(entry["mode"]):
                    state.write(os.fsencode(os.readlink(entry["path"])))
                elif entry["size"] and "part" not in entry:
                    state.write(read(entry))
            state.writelines(self.variables.values())
        self.parts = parts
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

    def entries(self, parts: dict[str, int]) -> list[dict[str, Any]]:
        """Returns all files and folders. Large files become parts, as long as there is room."""
        files: list[dict[str, Any]] = []
        for folder, folders, names in os.walk("."):
            folders[:] = sorted(set(folders) - SKIPPED - ({OWN} if folder == "." else set()))
            for name in sorted([*names, *folders]):
                path = os.path.normpath(os.path.join(folder, name))
                status = os.lstat(path)
                kind = stat.S_IFMT(status.st_mode)
                if kind not in {stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK}:
                    continue
                size = status.st_size if kind != stat.S_IFDIR else 0
                entry = {"path": path, "mode": status.st_mode, "size": size, "mtime": status.st_mtime_ns}
                if kind == stat.S_IFREG and size >= LARGE and len(parts) < MOST and len(os.listdir(PARTS)) < MOST_NEW - 1:
                    entry["part"] = self.add_file(path, parts)
                files.append(entry)
        return files

    def add(self, buffer: memoryview | str, parts: dict[str, int]) -> str:
        """Makes a buffer a part, unless it has been saved. Returns its hash."""
        if isinstance(buffer, str):
            parts[buffer] = self.parts[buffer]
            return buffer
        name = hashlib.sha256(buffer).hexdigest()
        if name not in self.parts:
            with open(f"{PARTS}/{name}", "wb") as file:
                file.write(buffer)
        parts[name] = buffer.nbytes
        return name

    def add_file(self, path: str, parts: dict[str, int]) -> str:
        """Makes a file a part. Returns its hash."""
        with open(path, "rb") as file:
            name = hashlib.file_digest(file, "sha256").hexdigest()
        if name not in self.parts and not os.path.exists(f"{PARTS}/{name}"):
            os.link(path, f"{PARTS}/{name}")
        parts[name] = os.path.getsize(path)
        return name


def restore_file(entry: dict[str, Any], content: bytes, part: str | None) -> None:
    """Creates a file, folder or link of the state."""
    path, mode = entry["path"], entry["mode"]
    os.makedirs(os.path.dirname(path) or ".", exist_ok=True)
    if stat.S_ISLNK(mode):
        return os.symlink(os.fsdecode(content), path)
    if stat.S_ISDIR(mode):
        os.makedirs(path, exist_ok=True)
    elif part is None:
        with open(path, "wb") as file:
            file.write(content)
    elif os.stat(part).st_nlink == 1:
        os.link(part, path)
    else:
        # Another file has the same content.
        shutil.copyfile(part, path)
