"""Sessions in which benchmarks run their tasks in place of containers."""

import asyncio
import os
import shlex
from collections.abc import Callable, Mapping, Sequence
from contextlib import aclosing

from pydantic import ConfigDict, with_config
from typing_extensions import TypedDict

from ._client import AsyncClient, AsyncSession
from .errors import ClusterError, JobError, QuorunError
from .options import RunOptions, SessionOptions
from .results import Loss, Run

LONGEST_S = 24 * 3600
"""Time limit of a command for which the framework names none."""
SYSTEM_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_HARMLESS_LOSSES = {
    "variables_changed",
    "image_changed",
    "folders_in_layer",
    "earlier_attempt",
    # The session keeps them until a restore, which then reports `files_missing`.
    "long_paths_not_saved",
    # These two depend on the task's `ready`, like the loss of a node.
    "container_ended",
    "entrypoint_repeated",
}
"""Kinds of losses that do not by themselves cost a task its score. One that this client does not know does."""


@with_config(ConfigDict(extra="forbid"))
class Servers(TypedDict, total=False):
    """Commands that bring a task's servers back after a fork or the loss of a node."""

    start: list[str]
    ready: str
    ready_timeout_s: int


def internet_hosts(hosts: str | None = None) -> list[str]:
    """Returns the hosts that stand for the internet, by default those of QUORUN_SESSION_NETWORK."""
    return (os.environ.get("QUORUN_SESSION_NETWORK", "") if hosts is None else hosts).replace(",", " ").split()


def exit_status(run: Run) -> int:
    return 128 + (run.signal or 9) if run.exit_code is None else run.exit_code


def has_not_started(run: Run) -> bool:
    return run.cause is not None and run.cause.reason == "not_started"


def reason_of(run: Run) -> str:
    """Returns why a command was ended, with the notices of its run."""
    return "; ".join(filter(None, [run.message, *(notice.text for notice in run.notices)]))


def stderr_of(run: Run) -> str:
    """Returns the error output, with the reason if a limit has ended the command."""
    if run.ok or (run.cause is not None and run.cause.reason in ("exit_code", "signal")):
        return run.stderr
    return f"{run.stderr}\nquorun: {reason_of(run)}\n"


def repeated_entrypoint(run: Run) -> JobError:
    return JobError("the session was restored, and its entrypoint has run again over the agent's files; set `ready` to accept that", run)


def missing_files(run: Run, loss: Loss) -> JobError:
    return JobError(f"the session was restored without {loss.text}", run)


async def reject_lost_time(session: AsyncSession) -> None:
    """Raises if the cluster has repeated a run or moved the session. It is for an agent whose time is up."""
    nodes: set[int | None] = set()
    async with aclosing(session._client.jobs(label=f"session:{session.id}")) as jobs:
        async for job in jobs:
            nodes.add(job.node)
            if job.attempts > 1 or len(nodes - {None}) > 1:
                raise JobError("the agent's time is up, but the cluster has used a part of it to restore the session", job)


class Launcher:
    """Starts programs as `docker exec` does, although a session's command is a line for a shell.

    That shell is not taken from the image's PATH, and does not read BASH_ENV. The program gets both.
    """

    PROBE = r'''printf '\0%s' "$PWD" "$PATH" "${BASH_ENV-}"'''

    def __init__(self, probe: Run) -> None:
        if not probe.ok:
            raise QuorunError(f"the session cannot run commands: {stderr_of(probe).strip()}")
        *_, self.cwd, self._path, self._bash_env = probe.stdout.split("\0")

    def command(self, argv: Sequence[str], env: Mapping[str, str]) -> tuple[str, dict[str, str]]:
        """Returns the command and the variables of the run."""
        bash_env = env.get("BASH_ENV", self._bash_env)
        lines = [
            f"PATH={shlex.quote(env.get('PATH', self._path))}",
            f"BASH_ENV={shlex.quote(bash_env)}" if bash_env else "unset BASH_ENV",
            f"exec {shlex.join(argv)}",
        ]
        return "; ".join(lines), {**env, "PATH": SYSTEM_PATH, "BASH_ENV": ""}


class TaskSession:
    """A session whose commands raise once it has lost something, so that this never becomes a score of 0.

    Time that a failover has taken is a loss only if the agent's time is up. A cancelled command shows that, and so does `is_time_up`.
    """

    def __init__(self, session: AsyncSession, is_time_up: Callable[[], bool] = lambda: False) -> None:
        self.session = session
        self.loss: ClusterError | None = None
        self._is_time_up = is_time_up
        self._was_cancelled = False
        self._is_time_checked = False

    @classmethod
    async def create(cls, client: AsyncClient, options: SessionOptions, is_time_up: Callable[[], bool] = lambda: False) -> "TaskSession":
        """Starts an environment with its entrypoint, and with the users' rights as the image has them."""
        options = {**options, "entrypoint": True, "permissions": "image"}
        return cls(await client.session(**options), is_time_up)

    async def register(self, servers: Servers) -> None:
        """Adds servers to the entrypoint. They start only after a restore."""
        if servers:
            servers = {**servers, "start": (await self.session.info()).start + servers.get("start", [])}
            await self.session.update(**servers)

    async def command(self, command: str, options: RunOptions) -> Run:
        # The cluster reports a loss once, and frameworks go on to the tests after most errors.
        if self.loss is not None:
            raise self.loss
        options = {**options, "on_output_limit": "truncate"}
        try:
            run = await self.session.command(command, **options)
            await self._reject_losses(run)
        except asyncio.CancelledError:
            self._was_cancelled = True
            self._is_time_checked = False
            raise
        except ClusterError as error:
            self.loss = error
            raise
        return run

    async def check(self) -> None:
        """Raises if the session has lost something. Calls about files do not report that."""
        await self.command(":", {"cwd": "/", "env": {"PATH": SYSTEM_PATH, "BASH_ENV": ""}})

    async def _reject_losses(self, run: Run) -> None:
        for loss in run.losses:
            if loss.kind == "files_missing":
                raise missing_files(run, loss)
            if loss.kind not in _HARMLESS_LOSSES:
                raise JobError(f"the session's files were not saved: {loss.text}", run)
        if run.not_ready:
            raise JobError(str(run.message), run)
        # With `ready`, the task itself says what must be back, and the run has waited for it.
        if run.restored and (run.restored.processes or run.restored.entrypoint_repeated) and not (await self.session.info()).ready:
            if run.restored.entrypoint_repeated:
                raise repeated_entrypoint(run)
            lost = ", ".join(run.restored.processes)
            raise JobError(f"the session was restored without its processes: {lost}; register servers with `start` and `ready`", run)

        # This follows a run, because the cluster may not have noticed a dead node before.
        is_time_up = self._is_time_up()
        if not self._is_time_checked and (is_time_up or self._was_cancelled):
            await reject_lost_time(self.session)
            self._was_cancelled = False
            self._is_time_checked = is_time_up
