"""Writes images into the storage of a registry. Most are small ones, made of this machine's programs."""

import hashlib
import json
import platform
import re
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Any

MEDIA_TYPE = "application/vnd.oci.image."
PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
LANGUAGES = """
image = "quorun/sandbox:{version}"
limits = {{ cpu_ms = 20000, wall_ms = 60000, memory_kb = 131072, processes = 128, output_kb = 400 }}
compile_limits = {{ cpu_ms = 20000, wall_ms = 60000 }}
language = [{{ name = "bash", title = "Bash", source = "main.sh", run = ["bash", "{{source}}"], extensions = ["sh"] }}]
"""


def write(path: Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    path.chmod(0o755)


def layer(programs: list[str], files: dict[str, str]) -> bytes:
    """Returns a tar archive with BusyBox, the programs, their libraries and the files."""
    with tempfile.TemporaryDirectory() as directory:
        root = Path(directory)
        root.chmod(0o755)
        for name in ["busybox", *programs]:
            path = Path(shutil.which(name) or name)
            write(root / "bin" / name, path.read_bytes())
            for library in re.findall(r"\s/(\S+)", subprocess.run(["ldd", path], text=True, capture_output=True, check=False).stdout):
                write(root / library, Path("/", library).read_bytes())
        for name in set(subprocess.check_output(["busybox", "--list"], text=True).split()) - {"busybox", *programs}:
            (root / "bin" / name).symlink_to("busybox")
        for name, text in files.items():
            write(root / name, text.encode())
        for name in ("box", "tmp"):
            (root / name).mkdir()
            (root / name).chmod(0o1777)
        return subprocess.check_output(["tar", "-cC", root, "."])


def flatten(image: str) -> tuple[bytes, dict[str, Any]]:
    """Returns the files of an image of the local engine as one archive, and its configuration."""
    container = subprocess.check_output(["docker", "create", image], text=True).strip()
    try:
        files = subprocess.check_output(["docker", "export", container])
    finally:
        subprocess.check_output(["docker", "rm", "-v", container])
    return files, json.loads(subprocess.check_output(["docker", "image", "inspect", image]))[0]["Config"]


def store(storage: Path, name: str, tag: str, archive: bytes, config: dict[str, Any]) -> None:
    """Stores an image with one layer. It is not compressed, which saves an emulated machine most of a pull."""
    top = storage / "docker/registry/v2"
    repository = top / "repositories/quorun" / name

    def blob(kind: str, content: bytes, links: str = "_layers") -> dict[str, Any]:
        digest = hashlib.sha256(content).hexdigest()
        write(top / "blobs/sha256" / digest[:2] / digest / "data", content)
        write(repository / links / "sha256" / digest / "link", f"sha256:{digest}".encode())
        return {"mediaType": MEDIA_TYPE + kind, "digest": f"sha256:{digest}", "size": len(content)}

    files = blob("layer.v1.tar", archive)
    image = {
        "os": "linux",
        "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
        "config": {"Env": [PATH]} | config,
        "rootfs": {"type": "layers", "diff_ids": [files["digest"]]},
    }
    manifest = {
        "schemaVersion": 2,
        "mediaType": MEDIA_TYPE + "manifest.v1+json",
        "config": blob("config.v1+json", json.dumps(image).encode()),
        "layers": [files],
    }
    stored = blob("manifest.v1+json", json.dumps(manifest).encode(), "_manifests/revisions")
    write(repository / "_manifests/tags" / tag / "current/link", stored["digest"].encode())


def store_all(storage: Path, version: str, image: str, is_native: bool) -> None:
    """Stores what the chart's pods need. `image` is that of the native nodes, or else that of the engine."""
    store(storage, "pause", "1", layer([], {}), {"Entrypoint": ["sleep", "2147483647"]})
    if is_native:
        store(storage, "native", version, *flatten(image))
        return

    store(storage, "engine", "1", *flatten(image))
    node = layer(["quorun"], {"languages.toml": LANGUAGES.format(version=version)})
    store(storage, "node", version, node, {"Entrypoint": ["quorun"], "Env": [PATH, "QUORUN_LANGUAGES=/languages.toml"]})
    store(storage, "sandbox", version, layer(["bash"], {"etc/passwd": "root:x:0:0::/root:/bin/bash\n", "etc/group": "root:x:0:\n"}), {})
