#!/usr/bin/env python3
"""Fails if the top modules of a crate refer to each other in a cycle, or against the order of its floors.

Tests and comments do not count.
"""

import graphlib
import re
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
NOT_MODULES = {"lib", "main", "simulation", "fuzz", "tests"}
# From the lowest floor up. A module may import only from lower ones.
FLOORS = {
    "judge": [{"running"}, {"judging"}, {"judge"}],
    "sandbox": [
        {"attempt", "directories", "health", "kernel", "options", "own_images"},
        {"warden", "warden_client"},
        {"types"},
        {"image_store"},
        {"backend"},
        {"backends"},
        {"failure", "pool"},
        {"containers", "probe"},
        {"sandboxes"},
    ],
}


def named(file: Path, depth: int) -> set[str]:
    """Returns the names that a file takes from the root of its crate, which is `depth` modules above it."""
    code = re.sub(r"//.*", "", file.read_text().split("#[cfg(test)]\nmod tests {")[0])
    paths = re.findall(rf"(?:crate::|(?<!super::){'super::' * depth})(\{{[^;]*\}}|\w+)", code)
    return {name for path in paths for name in re.findall(r"(?:^\{?|,)\s*(\w+)", path)}


def read_imports(source: Path) -> dict[str, set[str]]:
    """Returns the names that each top module in a crate's directory of sources takes from the crate's root."""
    imports: dict[str, set[str]] = defaultdict(set)
    for file in source.rglob("*.rs"):
        path = [part for part in file.relative_to(source).with_suffix("").parts if part != "mod"]
        if NOT_MODULES.isdisjoint(path):
            imports[path[0]] |= named(file, len(path)) - {path[0]}
    return imports


def find_faults(source: Path) -> Iterator[str]:
    """Describes the forbidden imports of a crate."""
    imports = read_imports(source)
    try:
        graphlib.TopologicalSorter(imports).prepare()
    except graphlib.CycleError as error:
        yield "modules import each other in a cycle: " + " -> ".join(reversed(error.args[1]))

    below: set[str] = set()
    for floor in FLOORS.get(source.parent.name, []):
        for module in sorted(floor):
            yield from (f"{module} imports {name}, which is on no lower floor" for name in sorted(imports[module] - below))
        below |= floor


if __name__ == "__main__":
    sources = [*ROOT.glob("node/*/src"), ROOT / "sandbox/warden/src"]
    sys.exit("\n".join(f"{source.relative_to(ROOT)}: {fault}" for source in sources for fault in find_faults(source)) or 0)
