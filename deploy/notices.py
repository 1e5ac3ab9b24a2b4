#!/usr/bin/env python3
"""Prints the licence notices of everything in the program that others have written.

The lock files say which packages these are, and the texts come from the packages themselves. So this needs cargo with rustup's
toolchain. The program for Linux also needs npm, and Debian or Ubuntu for the notices of glibc.
"""

import argparse
import html
import json
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
LICENCE_NAME = re.compile(r"(^|[./_-])((un)?licen[cs]es?|copying|copyright|notices?)($|[./_-])", re.IGNORECASE)
CODE_SUFFIXES = {".js", ".map", ".py", ".rs", ".sh", ".toml", ".ts"}

# All packages of the console but those that only build it.
CONSOLE_LIBRARIES = ':root > :not(#esbuild, #typescript, #openapi-typescript, [name^="@types/"])'

INTRODUCTION = """\
Third-party notices

The program quorun contains the following works. Each entry names the numbers of its licence texts, which follow the list.
"""

GLIBC = """\
The warden, a program within quorun that starts and limits jobs, is linked statically with the unmodified GNU C Library of the
system that built it. Published programs have version 2.36, whose source is the package glibc of Debian 12
(https://snapshot.debian.org/package/glibc/).

You may modify that library, link the warden with your version, and reverse-engineer the warden to debug it. The warden's source
is the directory sandbox/warden of Quorun. `cargo build --release -p quorun` links it with the C library of your host, and
QUORUN_WARDEN=FILE makes that build embed a warden that you have linked yourself.
"""


@dataclass
class Work:
    name: str
    licence: str
    texts: list[str]


def run(*command: str, directory: Path = ROOT) -> str:
    return subprocess.run(command, cwd=directory, check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout


def read(file: Path) -> str:
    return file.read_text(encoding="utf-8")


def rust_document(name: str) -> str:
    return read(Path(run("rustc", "--print", "sysroot").strip(), "share/doc/rust", name))


def licence_texts(directory: Path) -> list[str]:
    """Returns the notices of a package, also those of the code that it carries, such as jemalloc or BoringSSL."""
    texts = []
    for file in sorted(directory.rglob("*")):
        path = file.relative_to(directory)
        if "node_modules" in path.parts or path.suffix in CODE_SUFFIXES:
            continue
        if LICENCE_NAME.search(path.as_posix()) and file.is_file():
            texts.append(read(file))
    return texts


def describe(name: str, licence: str, authors: str, directory: Path) -> Work:
    """Describes a package. One without a licence file gets the standard text of the licence that it declares."""
    if texts := licence_texts(directory):
        return Work(name, licence, texts)

    choices = re.split(" OR |/", licence)
    if "Apache-2.0" in choices:
        return Work(name, licence, [read(ROOT / "LICENSE")])
    if "MIT" in choices and authors:
        return Work(name, licence, [rust_document("licenses/MIT.txt").replace("<year> <copyright holders>", authors)])
    sys.exit(f'notices.py: {name} has no licence file, and no standard text fits "{licence}"')


def crates(target: str) -> Iterator[Work]:
    # Unlike the metadata, the tree has only the program's own features. It includes the warden's crates.
    selection = ["--package=quorun", "--features=jemalloc", "--edges=normal,no-proc-macro", f"--target={target}"]
    tree = run("cargo", "tree", "--locked", "--quiet", "--prefix=none", *selection)
    linked = set(re.findall(r"^(\S+) v(\S+)", tree, re.MULTILINE))

    metadata = run("cargo", "metadata", "--locked", "--quiet", "--format-version=1", "--all-features", f"--filter-platform={target}")
    for crate in json.loads(metadata)["packages"]:
        if crate["source"] and (crate["name"], crate["version"]) in linked:
            name = f"{crate['name']} {crate['version']}"
            yield describe(name, crate["license"] or "see its text", ", ".join(crate["authors"]), Path(crate["manifest_path"]).parent)


def console_packages() -> Iterator[Work]:
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        for name in ["package.json", "package-lock.json"]:
            shutil.copy(ROOT / "node/console/web" / name, directory)
        run("npm", "ci", "--include=dev", "--ignore-scripts", "--prefer-offline", "--no-audit", "--loglevel=error", directory=directory)

        for package in json.loads(run("npm", "query", f"{CONSOLE_LIBRARIES}, {CONSOLE_LIBRARIES} *", directory=directory)):
            author = package.get("author", "")
            if isinstance(author, dict):
                author = author["name"]
            yield describe(f"{package['name']} {package['version']}", package.get("license", "see its text"), author, Path(package["path"]))


def swagger_ui() -> Work:
    directory = ROOT / "node/http/src/openapi/swagger-ui"
    title = read(directory / "README.md").splitlines()[0].removeprefix("# ")
    return Work(title, "Apache-2.0", licence_texts(directory))


def standard_library() -> Work:
    page = rust_document("COPYRIGHT-library.html")
    own_files = page[page.index('<h2 id="longer-version">') : page.index('<h2 id="out-of-tree-dependencies">')]
    summary = re.sub(r"\s*\n\s*", "\n", re.sub("<[^>]*>", "", own_files))
    dependencies = re.findall("<pre>(.*?)</pre>", page, re.DOTALL)

    texts = [html.unescape(text) for text in [summary, *dependencies]]
    texts += [rust_document(f"licenses/{name}.txt") for name in ["Apache-2.0", "LLVM-exception", "Unicode-3.0"]]
    return Work("Rust's standard library", "Apache-2.0 OR MIT", texts)


def glibc() -> Work:
    files = [Path("/usr/share/doc/libc6/copyright"), Path("/usr/share/common-licenses/LGPL-2.1")]
    return Work("GNU C Library", "LGPL-2.1-or-later", [GLIBC, *map(read, files)])


def render(parts: dict[str, list[Work]]) -> str:
    """Lists the works, and then each text once. Texts that differ only in white space count as one."""
    lines = [INTRODUCTION]
    texts: list[str] = []
    numbers: dict[str, int] = {}

    def number(text: str) -> int:
        words = " ".join(text.split())
        if words not in numbers:
            texts.append(text.lstrip("\n").rstrip())
            numbers[words] = len(texts)
        return numbers[words]

    for title, works in parts.items():
        lines.append(f"\n== {title}\n")
        for name, work in sorted({work.name: work for work in works}.items()):
            references = sorted({number(text) for text in work.texts})
            lines.append(f"{name} ({work.licence}): {', '.join(map(str, references))}")
    for index, text in enumerate(texts, 1):
        lines.append(f"\n\n== Text {index}\n\n{text}")
    return "\n".join(lines) + "\n"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--target", help="Rust's name of the program's platform (default: this host's)")
    target = parser.parse_args().target or run("rustc", "--print", "host-tuple").strip()

    parts = {"Runtime libraries": [standard_library()], "Crates": list(crates(target))}
    # Elsewhere the program is only a client.
    if "linux" in target:
        parts["Runtime libraries"].append(glibc())
        parts["Web pages"] = [swagger_ui(), *console_packages()]
    sys.stdout.buffer.write(render(parts).encode())


if __name__ == "__main__":
    try:
        main()
    except (OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"notices.py: {error}; --help says what this needs")
