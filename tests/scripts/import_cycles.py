#!/usr/bin/env python3
"""Fails if the top modules of a crate refer to each other in a cycle. Tests and comments do not count."""

import graphlib
import re
import sys
from collections import defaultdict
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
NOT_MODULES = {"lib", "main", "simulation", "fuzz", "tests"}


def named(file: Path, depth: int) -> set[str]:
    """Returns the names that a file takes from the root of its crate, which is `depth` modules above it."""
    code = re.sub(r"//.*", "", file.read_text().split("#[cfg(test)]\nmod tests {")[0])
    paths = re.findall(rf"(?:crate::|(?<!super::){'super::' * depth})(\{{[^;]*\}}|\w+)", code)
    return {name for path in paths for name in re.findall(r"(?:^\{?|,)\s*(\w+)", path)}


def cycle(source: Path) -> list[str]:
    """Returns a cycle among the top modules in a crate's folder of sources, if there is one."""
    imports: dict[str, set[str]] = defaultdict(set)
    for file in source.rglob("*.rs"):
        path = [part for part in file.relative_to(source).with_suffix("").parts if part != "mod"]
        if NOT_MODULES.isdisjoint(path):
            imports[path[0]] |= named(file, len(path)) - {path[0]}
    try:
        graphlib.TopologicalSorter(imports).prepare()
    except graphlib.CycleError as error:
        return list(reversed(error.args[1]))
    return []


if __name__ == "__main__":
    cycles = {source: cycle(source) for source in [*ROOT.glob("node/*/src"), ROOT / "sandbox/warden/src"]}
    lines = [f"{source.relative_to(ROOT)}: {' -> '.join(modules)}" for source, modules in cycles.items() if modules]
    sys.exit("\n".join(["modules import each other in a cycle:", *lines]) if lines else 0)
