"""Provides the binary and the image, runs the parts, and stores each result as it ends."""

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from . import data, machine
from .context import SYSTEM_PATH, Context, docker
from .data import LOGS, ROOT, Failure, Origin
from .parts import PARTS

# /tmp may be in memory, where a sync costs nothing.
TEMPORARY = "/var/tmp"


@dataclass
class Plan:
    parts: list[str]
    etcd: str
    isolate: Path | None

    def needs_docker(self) -> bool:
        return any(PARTS[name].needs_docker for name in self.parts)


def say(text: str) -> None:
    print(f"figures: {text}", file=sys.stderr, flush=True)


def output_of(*command: str) -> str:
    return subprocess.check_output(command, cwd=ROOT, text=True, timeout=60).strip()


def check_requirements(plan: Plan, tools: list[str]) -> None:
    """Names everything that the plan lacks at once."""
    if unknown := [name for name in plan.parts if name not in PARTS]:
        raise Failure(f"there is no part {', '.join(unknown)}; choose from {', '.join(PARTS)}")

    missing = [tool for tool in tools if not shutil.which(tool)]
    for name in plan.parts:
        part = PARTS[name]
        missing += [f"{tool} in {SYSTEM_PATH}, for {name}" for tool in part.toolchains if not shutil.which(tool, path=SYSTEM_PATH)]
        if part.needs_etcd and not shutil.which(plan.etcd):
            missing.append(f"{plan.etcd}, for {name}: install Debian's etcd-server, or give --etcd FILE")
        if part.needs_root and (os.geteuid() != 0 or not shutil.which("chroot")):
            missing.append(f"root and chroot, for {name}")

    if plan.isolate and not (plan.isolate.is_file() and os.access(plan.isolate, os.X_OK)):
        missing.append(f"the executable {plan.isolate}")
    if plan.isolate and not Path("/sys/fs/cgroup/cpuacct").exists():
        missing.append("cgroup v1, for --isolate")
    if plan.needs_docker():
        try:
            docker("version")
        except (Failure, OSError) as error:
            missing.append(f"a Docker engine ({error})")

    if missing:
        raise Failure("this machine lacks:" + "".join(f"\n  {thing}" for thing in missing))


def build(profile: str) -> Path:
    """Builds the binary as `./deploy.sh` or a release does, and returns its path."""
    if overrides := [name for name in os.environ if name.startswith(("CARGO_PROFILE_RELEASE_", "CARGO_PROFILE_DIST_"))]:
        raise Failure(f"unset {', '.join(overrides)}, or the binary would not be that of its profile")

    command = ["cargo", "build", "--profile", profile, "--locked", "-p", "quorun", "--message-format=json-render-diagnostics"]
    if profile == "dist":
        command.append("--features=jemalloc")
    result = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if result.returncode != 0:
        raise Failure("cargo could not build the binary")

    messages = map(json.loads, result.stdout.splitlines())
    return next(Path(message["executable"]) for message in messages if message.get("executable") and message["target"]["name"] == "quorun")


def provide_image() -> None:
    """Builds the standard image unless it is up to date."""
    if subprocess.call([ROOT / "deploy.sh", "images"]) != 0:
        raise Failure("deploy.sh could not provide the standard image")


def describe(binary: Path, profile: str) -> Origin:
    has_changes = output_of("git", "status", "--porcelain", "--untracked-files=no", "--", ":!docs", ":!*.md")
    return {
        "version": output_of(str(binary), "--version").split()[1],
        "profile": profile,
        "commit": output_of("git", "rev-parse", "HEAD") + ("-dirty" if has_changes else ""),
        "date": time.strftime("%Y-%m-%d", time.gmtime()),
        "machine": machine.describe(),
    }


@contextmanager
def deadline(seconds: int) -> Iterator[None]:
    def expire(*_: object) -> None:
        raise Failure(f"it has not ended within {seconds} s")

    signal.signal(signal.SIGALRM, expire)
    signal.alarm(seconds)
    try:
        yield
    finally:
        signal.alarm(0)


def run_part(name: str, plan: Plan, binary: Path, origin: Origin, file: Path) -> None:
    logs = LOGS / name
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)

    began = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="figures-", dir=TEMPORARY, ignore_cleanup_errors=True) as work:
        machine.settle()
        with deadline(PARTS[name].deadline_s):
            results = PARTS[name].measure(Context(binary, plan.etcd, plan.isolate, file == data.TRIAL_FILE, Path(work), logs))

    seconds = round(time.monotonic() - began)
    data.store(file, name, {**origin, "seconds": seconds, "results": results})
    say(f"{name} is stored, after {seconds} s")


def run_parts(plan: Plan, binary: Path, profile: str, file: Path) -> list[str]:
    """Returns the parts that have failed. Their earlier measurements stay in the file, under their own versions."""
    failed = []
    with tempfile.TemporaryDirectory(prefix="figures-", dir=TEMPORARY) as directory:
        # Another build must not replace the binary halfway.
        binary = Path(shutil.copy(binary, f"{directory}/quorun"))
        origin = describe(binary, profile)
        for name in plan.parts:
            say(f"measuring {name}")
            try:
                run_part(name, plan, binary, origin, file)
            except Exception as error:  # noqa: BLE001
                reason = str(error) if isinstance(error, Failure) else traceback.format_exc()
                say(f"{name} has FAILED: {reason}\nIts logs are in {LOGS / name}")
                failed.append(name)
    return failed


def measure(plan: Plan, profile: str) -> list[str]:
    check_requirements(plan, ["git", "cargo", "cc", *(["make"] if profile == "dist" else [])])
    # An unreadable file must show before the build.
    data.load(data.FILE)

    binary = build(profile)
    if plan.needs_docker():
        provide_image()
    return run_parts(plan, binary, profile, data.FILE)


def trial(plan: Plan, binary: Path) -> list[str]:
    check_requirements(plan, ["git", str(binary.absolute())])
    if not data.TRIAL_FILE.exists():
        LOGS.mkdir(parents=True, exist_ok=True)
        data.TRIAL_FILE.write_text("{}")
    return run_parts(plan, binary, "trial", data.TRIAL_FILE)
