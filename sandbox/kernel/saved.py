"""The saved variables of a session. They are files of its disk, and so part of its checkpoints.

The file `state` has the length of its index, the index in JSON, and the variables of each context. Large buffers are parts: files
that have the name of their hash, and so are not written again. A checkpoint can be made at any moment, so `state` is replaced at
once, when its parts are there. All users can replace them, because a copy of the session can have another user.
"""

import hashlib
import json
import os
from contextlib import suppress
from typing import Any

LARGE = 256 << 10
"""Size in bytes from which a buffer is a part."""
to_json = json.JSONEncoder(separators=(",", ":")).encode
"""Encoder that stays as it is if code changes the module `json`."""


class Folder:
    """The variables in the form in which they are saved."""

    def __init__(self, path: str) -> None:
        self.path = path
        self.about: dict[str, Any] = {}
        """What was saved beside the variables."""
        self.variables: dict[str, bytes] = {}
        """Variables by the name of their context."""
        with suppress(FileNotFoundError), open(f"{path}/state", "rb") as state:
            self.about = json.loads(state.read(int.from_bytes(state.read(8), "big")))
            self.variables = {name: state.read(size) for name, size in self.about["variables"].items()}
        self.buffers: dict[str, list[str]] = self.about.get("buffers", {})
        """Hashes of the parts that belong to the variables."""

    def read_parts(self, context: str) -> list[bytearray]:
        """Returns the parts of a context. One that is gone is empty, so that only its variables are lost."""
        parts = []
        for name in self.buffers.get(context, []):
            parts.append(bytearray())
            with suppress(FileNotFoundError), open(f"{self.path}/parts/{name}", "rb") as file:
                parts[-1] = bytearray(os.fstat(file.fileno()).st_size)
                file.readinto(parts[-1])
        return parts

    def forget(self, context: str) -> None:
        """Removes the variables of a context."""
        for part in self.variables, self.buffers:
            part.pop(context, None)

    def write(self, name: str, pieces: list[Any]) -> None:
        with open(f"{self.path}/new", "wb") as file:
            os.fchmod(file.fileno(), 0o644)
            file.writelines(pieces)
        os.replace(file.name, f"{self.path}/{name}")

    def add(self, pieces: list[memoryview]) -> str:
        """Makes bytes of the variables a part, unless they have been saved. Returns its hash."""
        digest = hashlib.sha256()
        for piece in pieces:
            digest.update(piece)
        name = digest.hexdigest()
        if not os.path.exists(f"{self.path}/parts/{name}"):
            with suppress(FileExistsError):
                os.mkdir(f"{self.path}/parts")
                os.chmod(f"{self.path}/parts", 0o777)
            self.write(f"parts/{name}", pieces)
        return name

    def drop_unused(self) -> None:
        """Removes the parts that no context has."""
        with suppress(FileNotFoundError):
            for name in set(os.listdir(f"{self.path}/parts")).difference(*self.buffers.values()):
                os.remove(f"{self.path}/parts/{name}")

    def save(self, about: dict[str, Any]) -> None:
        """Writes the state. Commands get the changes to the environment from a file of their own."""
        if about["environ"] != self.about.get("environ", {}):
            self.write(
                "environ", [os.fsencode(name if value is None else f"{name}={value}") + b"\0" for name, value in about["environ"].items()]
            )
        self.about = {**about, "buffers": self.buffers, "variables": {name: len(variables) for name, variables in self.variables.items()}}
        index = to_json(self.about).encode()
        self.write("state", [len(index).to_bytes(8, "big"), index, *self.variables.values()])
        self.drop_unused()
