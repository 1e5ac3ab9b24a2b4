"""What a part measures with: the binary, its directories, and the environment of its processes."""

import os
import signal
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from .data import Failure

# Toolchains of native nodes and of their references. The shims of a version manager would slow only the references down.
SYSTEM_PATH = "/usr/bin:/bin"

T = TypeVar("T")


@dataclass
class Context:
    binary: Path
    etcd: str
    isolate: Path | None
    is_trial: bool
    # Temporary directory of the part.
    work: Path
    # Directory for logs and raw results, which outlasts the part.
    logs: Path

    def size(self, real: T, *, trial: T) -> T:
        return trial if self.is_trial else real

    def environment(self, path: str | None = None) -> dict[str, str]:
        """Returns an environment without the user's settings for Quorun, interpreters and proxies."""
        kept = {name: value for name, value in os.environ.items() if name in ("HOME", "PATH") or name.startswith("DOCKER_")}
        return kept | {"TMPDIR": str(self.work), "PATH": path or kept["PATH"]}


def stop(process: subprocess.Popen[bytes], *, grace_s: float) -> None:
    """Ends a process. `quorun bench` finishes its round after the first signal, and exits at the second."""
    for number in signal.SIGTERM, signal.SIGTERM, signal.SIGKILL:
        process.send_signal(number)
        try:
            process.wait(grace_s)
        except subprocess.TimeoutExpired:
            continue
        return
    raise Failure(f"process {process.pid} does not end")


def docker(*arguments: str) -> str:
    result = subprocess.run(["docker", *arguments], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120, check=False)
    if result.returncode != 0:
        raise Failure(f"docker {arguments[0]} has failed: {result.stderr.strip()}")
    return result.stdout.strip()
