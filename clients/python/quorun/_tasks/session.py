"""The commands of a task, and what their results say about the cluster."""

import asyncio
import re
import shlex
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import aclosing, contextmanager
from typing import TypeVar

from .._client import AsyncSession
from ..errors import ClusterError, JobError, QuorunError, RequestError
from ..options import RunOptions
from ..results import Job, Loss, Restored, Run
from .attempt import Attempt
from .plan import Terms
from .room import make_room, names_full_quota, with_room

T = TypeVar("T")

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
RESTART_MARK = ": restart;"
"""Beginning of a command that only starts a service again when that exits."""
_HARMLESS_PROCESS = re.compile(
    # A sleeper that keeps a container alive, or a program that waits for one.
    r"((\S*/)?(sh|ash|bash|dash|tini|dumb-init) (.* )?)?(\S*/)?(sleep infinity|tail -f /dev/null)"
    rf"|\S+ -c {RESTART_MARK}.*"
    # Inspect starts its tools' daemon again. A shell of these tools is a process of its own.
    r"|\S*/inspect-sandbox-tools server"
)
_PATH_ERRORS = {"unknown-session-file", "permission-denied", "wrong-path-type"}
"""Refusals that come from the session's file system, as they would in Docker."""


def exit_status(run: Job) -> int:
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


@contextmanager
def prefixed_errors(prefix: str) -> Iterator[None]:
    """Lets the client's errors name the service that they are about."""
    try:
        yield
    except QuorunError as error:
        error.args = (f"{prefix}{error.args[0]}", *error.args[1:])
        raise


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
    """A session that tells its attempt what the cluster has done to it. After a loss, its commands raise.

    Time that a failover has taken is a loss only if the agent's time is up. A cancelled command shows that, and so does the attempt.
    """

    def __init__(self, session: AsyncSession, attempt: Attempt | None = None, terms: Terms | None = None, prefix: str = "") -> None:
        self.session = session
        self.attempt = attempt or Attempt()
        self.terms = terms or Terms()
        self.prefix = prefix
        """Beginning of the messages about it."""
        self.restarts_service = False
        """Whether a restore starts its main process again."""
        self.is_stopped = False
        """Whether its processes were ended on purpose."""
        self._was_cancelled = False
        self._is_time_checked = False

    async def call(self, request: Callable[[AsyncSession], Awaitable[T]]) -> T:
        """Makes a request, and notes if the cluster refuses it. Frameworks go on to the tests after most errors."""
        try:
            return await with_room(self.session._client, lambda: request(self.session))
        except QuorunError as error:
            if not (isinstance(error, RequestError) and error.type in _PATH_ERRORS):
                self.attempt.note(f"{self.prefix}a request has failed: {error}")
            raise

    async def command(self, command: str, options: RunOptions) -> Run:
        # The cluster reports a loss only once.
        if self.attempt.loss is not None:
            raise self.attempt.loss
        options = {**options, "on_output_limit": "truncate"}
        try:
            with prefixed_errors(self.prefix):
                run = await self.call(lambda session: session.command(command, **options))
                self.attempt.note_limits(run, self.terms, self.prefix)
                await self._reject_losses(run)
        except asyncio.CancelledError:
            self._was_cancelled = True
            self._is_time_checked = False
            raise
        except ClusterError as error:
            self.attempt.loss = self.attempt.loss or error
            raise
        return run

    async def check(self) -> Run:
        """Collects what has happened since the last command, and raises for a loss. Calls about files do not report that."""
        return await self.command(":", {"cwd": "/", "env": {"PATH": SYSTEM_PATH, "BASH_ENV": ""}})

    async def _reject_losses(self, run: Run) -> None:
        for loss in run.losses:
            if loss.kind == "files_missing":
                raise missing_files(run, loss)
            if loss.kind not in _HARMLESS_LOSSES:
                # It is too late for this attempt, but not for the next ones.
                if names_full_quota(loss.text):
                    await make_room(self.session._client)
                raise JobError(f"the session's files were not saved: {loss.text}", run)
        if run.not_ready:
            raise JobError(str(run.message), run)
        if run.restored and not self.is_stopped:
            await self._reject_restore(run, run.restored)

        # This follows a run, because the cluster may not have noticed a dead node before.
        is_time_up = self.attempt.is_time_up()
        if not self._is_time_checked and not self.is_stopped and (is_time_up or self._was_cancelled):
            await reject_lost_time(self.session)
            self._was_cancelled = False
            self._is_time_checked = is_time_up

    async def _reject_restore(self, run: Run, restored: Restored) -> None:
        if self.restarts_service:
            self.attempt.note(
                f"{self.prefix}it was restored, as after the loss of a node, and is ready again, but has lost its memory and perhaps its last writes"
            )
            return

        lost = [process for process in restored.processes if not _HARMLESS_PROCESS.fullmatch(process)]
        # With `ready`, the task itself says what must be back, and the run has waited for it.
        if (lost or restored.entrypoint_repeated) and not (await self.session.info()).ready:
            if restored.entrypoint_repeated:
                raise repeated_entrypoint(run)
            names = ", ".join(lost)
            remedy = "to survive the loss of a node, register servers with `start` and `ready`"
            if self.prefix:
                remedy += ", or give a service beside the agent's a `healthcheck`"
            raise JobError(f"the session was restored without its processes: {names}; {remedy}", run)
