import asyncio
import json
import os
import subprocess
import tarfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from servers import Cluster, eventually

from quorun import AsyncClient, BuildError, Client, ClusterError, LogEntry, RequestError
from quorun._context import pack
from quorun.options import BuildStep

FILES = ["#a", "a.log", "a/b.log", "a/b/c", "a/d", "ab", "x/a", "ä[1]"]
# Each `.dockerignore` with the files that it takes from the context of a build with BuildKit.
EXCLUDED = {
    "\ufeff#a\r\n\r\n  /a/b/  \r\n": ["a/b/c"],
    " #a\n./x/../ab\n.\n/": ["#a", "ab"],
    "*.log": ["a.log"],
    "**/*.log": ["a.log", "a/b.log"],
    "**.log": ["a.log", "a/b.log"],
    "**/a": ["a/b.log", "a/b/c", "a/d", "x/a"],
    "a/**/c\n*/?\n! a/d": ["a/b/c", "x/a"],
    "a**\n!**/c": ["a.log", "a/b.log", "a/d", "ab"],
    "*\n!a/b\n!x": ["#a", "a.log", "a/b.log", "a/d", "ab", "ä[1]"],
    "!ab\na[a-c]\n[^a]/*": ["ab", "x/a"],
    "?\\[1\\]": ["ä[1]"],
    "a\n!a/d\na": ["a/b.log", "a/b/c"],
}
# Writes the archives of the TypeScript client.
PACK = """
import { writeFile } from "node:fs/promises";
import { pack } from "./node_modules/quorun/dist/context.js";
import { openFolder } from "./node_modules/quorun/dist/disk.js";
for (const folder of JSON.parse(process.argv[1])) {
  await writeFile(`${folder}.ts.tar`, (await pack(await openFolder(folder), "Dockerfile")).stream());
}
"""


def write(folder: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder


def packed(*folders: Path) -> list[dict[str, tarfile.TarInfo]]:
    """Returns the entries of each directory's archive, for which both clients must write the same bytes."""
    subprocess.run(["node", "--input-type=module", "-e", PACK, json.dumps(list(map(str, folders)))], cwd="release", check=True)
    found = []
    for folder in folders:
        pack(folder, folder / "Dockerfile", Path(f"{folder}.tar"))
        assert Path(f"{folder}.tar").read_bytes() == Path(f"{folder}.ts.tar").read_bytes(), folder
        with tarfile.open(f"{folder}.tar") as archive:
            found.append({entry.name: entry for entry in archive})
    return found


def test_patterns_exclude_what_docker_excludes(tmp_path: Path) -> None:
    folders = [write(tmp_path / str(n), {".dockerignore": text, **dict.fromkeys(FILES, "")}) for n, text in enumerate(EXCLUDED)]
    assert {text: [name for name in FILES if name not in kept] for text, kept in zip(EXCLUDED, packed(*folders), strict=True)} == EXCLUDED


def test_archive_has_modes_links_and_times(tmp_path: Path) -> None:
    long = "ä" * 70
    folder = write(
        tmp_path / "app", {"Dockerfile.dockerignore": "secret", ".dockerignore": "run", "run": "1", "secret": "", f"{long}/a": ""}
    )
    (folder / "run").chmod(0o750)
    (folder / f"{long}.link").symlink_to(long)
    os.utime(folder / "run", (1, 1_700_000_000.9))
    os.utime(folder / long, (1, 1_600_000_000))
    os.utime(folder / f"{long}.link", (1, 1_500_000_000), follow_symlinks=False)
    [entries] = packed(folder)
    assert list(entries) == ["Dockerfile.dockerignore", "run", long, f"{long}/a", f"{long}.link"]
    assert (entries["run"].mode, entries["run"].uid, entries[f"{long}.link"].linkname) == (0o750, 0, long)
    assert [entries[name].mtime for name in ("run", long, f"{long}.link")] == [1_700_000_000, 1_600_000_000, 1_500_000_000]


def test_folder_is_built_cached_and_removed(client: Client, tmp_path: Path) -> None:
    write(tmp_path, {"greet": "echo hello $1", "secret": "", ".dockerignore": "secret"})
    steps: list[BuildStep] = [{"copy": ".", "to": "app/"}, {"run": "sh app/greet you | tee greeting"}]
    log: list[LogEntry] = []

    def on_log(entry: LogEntry) -> None:
        assert client.environment("app").builds  # the callback can use the client
        log.append(entry)

    build = client.build_environment("app:one", tmp_path, steps=steps, on_log=on_log)
    assert log == build.log == client.environment_build("app:one", build.id).log
    assert (log[-1].kind, log[-1].text) == ("stdout", "hello you")
    with client.session(environment="app:one") as session:
        assert session.command("cat greeting; ls app").stdout == "hello you\ngreet\n"
    again = client.build_environment("app", tmp_path, steps=steps)
    assert [entry.kind for entry in again.log] == ["cached", "cached"]
    assert {found.name: found.tags for found in client.environments()}["app"] == {"one": build.id, "default": again.id}
    client.delete_environment("app")
    with pytest.raises(RequestError, match="404"):
        client.environment("app")


def test_failed_build_raises_with_its_log(client: Client, tmp_path: Path) -> None:
    image = client.request("GET", "/v1/languages/bash")["image"]
    write(tmp_path, {"Dockerfile": f"FROM {image}\nARG CODE\nRUN sleep 600 &\nRUN echo no; exit $CODE"})
    log: list[LogEntry] = []

    async def on_log(entry: LogEntry) -> None:
        log.append(entry)

    with pytest.raises(BuildError, match="exit code 3") as failure:
        asyncio.run(AsyncClient().build_environment("broken", tmp_path, args={"CODE": "3"}, on_log=on_log))
    assert log == failure.value.build.log and log[-1].text == "no"
    assert any("sleep 600" in warning for warning in failure.value.build.warnings)


def test_mistakes_in_a_folder_are_named(client: Client, tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError, match="Dockerfile"):
        client.build_environment("mistake", tmp_path)
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(ValueError, match="pipe is not a file"):
        client.build_environment("mistake", tmp_path, steps=[])
    for pattern in ("!", "a[", "[z-a]", "a\\"):
        with pytest.raises(ValueError, match="line 2"):
            client.build_environment("mistake", write(tmp_path, {".dockerignore": f"pipe\n{pattern}"}), steps=[])


def test_wait_for_a_build_ends(client: Client) -> None:
    with pytest.raises(ClusterError, match="has not ended"):
        Client(timeout_s=0.5).build_environment("slow", steps=[{"run": "sleep 600"}])
    client.delete_environment("slow")


def test_build_survives_the_node_that_leads_it(client: Client, cluster: Cluster, gate: Path) -> None:
    steps: list[BuildStep] = [{"run": "echo first"}, {"run": f"while [ -e {gate} ]; do sleep 0.1; done"}]
    with ThreadPoolExecutor() as pool:
        # A new client begins with the first node.
        build = pool.submit(Client(timeout_s=120).build_environment, "led", steps=steps)
        eventually(lambda: any(found.name == "led" for found in client.environments()))
        first = client.environment("led").builds[0].id
        eventually(lambda: client.environment_build("led", first).log[1:])
        cluster.kill(1)
        gate.unlink()
    assert [entry.kind for entry in build.result().log] == ["cached", "step"]
