"""The files that Docker would mount into a container, written into its session."""

import asyncio
import posixpath
import shlex
import tempfile
from contextlib import suppress
from pathlib import Path, PurePosixPath

from .._context import pack_whole
from ..errors import RequestError, ServiceError
from .plan import Mount, ServicePlan
from .session import SYSTEM_PATH, TaskSession, stderr_of


async def prepare_files(task: TaskSession, plan: ServicePlan) -> None:
    if plan.host_lines:
        await _run_as_root(task, f"printf '%s\\n' '' {shlex.join(plan.host_lines)} >> /etc/hosts")
    for mount in plan.mounts:
        await _run_as_root(task, _clearing(mount))
        if mount.source:
            await _copy(task, mount.source, mount.target)


async def note_shared_writes(task: TaskSession, plan: ServicePlan, from_run: int, to_run: int) -> None:
    """Notes an obstacle if the service has changed its copy of files that another one mounts."""
    # A refusal is an obstacle too.
    with suppress(RequestError):
        changes = await task.call(lambda session: session.diff(from_run, to_run))
        changed = [PurePosixPath("/home/user", change.path) for change in changes]
        for shared, other in plan.shared_paths.items():
            if any(path.is_relative_to(shared) for path in changed):
                task.attempt.note(f"{task.prefix}it has changed {shared}, but the service {other} has its own copy of these `volumes`")


def _clearing(mount: Mount) -> str:
    """Returns a command that removes what the mount hides, and creates its directory."""
    target = shlex.quote(mount.target)
    if mount.source and not mount.source.is_dir():
        return f"rm -rf {target}"
    commands = [f"mkdir -p {target}"]
    if mount.kind != "directory":
        commands.append(f"rm -rf {target}/* {target}/.[!.]* {target}/..?*")
    if mount.kind == "temporary":
        commands.append(f"chmod 1777 {target}")
    return " && ".join(commands)


async def _run_as_root(task: TaskSession, command: str) -> None:
    run = await task.command(command, {"user": "root", "cwd": "/", "env": {"PATH": SYSTEM_PATH, "BASH_ENV": ""}})
    if not run.ok:
        raise ServiceError(f"{task.prefix}its volumes and hosts cannot be prepared: {stderr_of(run).strip()}")


async def _copy(task: TaskSession, source: Path, target: str) -> None:
    directory, name = posixpath.split(target)
    with tempfile.TemporaryDirectory(prefix="quorun-") as scratch:
        archive = Path(scratch, "mount.tar")
        await asyncio.to_thread(pack_whole, source, name, archive)
        await task.call(lambda session: session._unpack(archive, directory, "root"))
