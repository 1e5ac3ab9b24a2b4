"""Sandbox provider for Inspect: `inspect eval TASK --sandbox quorun`. Each service of a sample gets a session."""

import errno
import math
import os
import posixpath
import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Literal, overload
from uuid import uuid4

from inspect_ai.scorer import value_to_float
from inspect_ai.solver._task_state import sample_state
from inspect_ai.util import (
    ComposeConfig,
    ExecResult,
    OutputLimitExceededError,
    SandboxConnection,
    SandboxEnvironment,
    SandboxEnvironmentConfigType,
    SandboxEnvironmentLimits,
    SandboxTimeoutError,
    is_dockerfile,
    sample_limits,
    sandboxenv,
)

from ._client import AsyncClient, AsyncSession
from ._compose.files import load
from ._compose.plan import plan_services
from ._tasks.attempt import Attempt
from ._tasks.environments import Builder
from ._tasks.group import Group
from ._tasks.plan import ServicePlan, internet_hosts
from ._tasks.service import Service
from ._tasks.session import LONGEST_S, exit_status, stderr_of
from ._transport import log
from .errors import QuorunError, RequestError
from .options import RunOptions

_LABEL = "inspect"
_INLINE_BYTES = 64 << 10
"""Size above which a command or its input is sent as a file."""
_OUTPUT_KB = 4096
"""Most output that a cluster keeps of a stream."""
_POLLING_INTERVAL_S = 0.2
_ERRNOS = {"unknown-session-file": errno.ENOENT, "permission-denied": errno.EACCES, "wrong-path-type": errno.EISDIR}

# State of the evaluation, until `task_cleanup`.
_builders: dict[str, Builder] = {}
_warnings: set[str] = set()
_groups: set[Group] = set()


@sandboxenv(name="quorun")
class QuorunSandboxEnvironment(SandboxEnvironment):  # type: ignore[misc]
    def __init__(self, group: Group, service: Service) -> None:
        super().__init__()
        self._group = group
        self._task = service.task
        self._launcher = service.launcher
        self._output_kb = service.plan.terms.limits.get("output_kb", _OUTPUT_KB)

    @property
    def session(self) -> AsyncSession:
        """The service's session, which a solver or a scorer can also fork and rewind."""
        return self._task.session

    @classmethod
    def config_files(cls) -> list[str]:
        return ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml", "Dockerfile"]

    def default_polling_interval(self) -> float:
        return _POLLING_INTERVAL_S

    @classmethod
    async def sample_init(
        cls, task_name: str, config: SandboxEnvironmentConfigType | None, metadata: dict[str, str]
    ) -> dict[str, SandboxEnvironment]:
        client = AsyncClient(timeout_s=LONGEST_S)
        plans = await _plan(client, config, metadata)
        for warning in {f"service {plan.name}: {warning}" for plan in plans for warning in plan.warnings} - _warnings:
            _warnings.add(warning)
            log.warning(warning)

        builder = _builders.setdefault(repr((client._transport.urls, client._transport.headers)), Builder(client, _LABEL, "refresh"))
        group = Group(plans, builder, Attempt(_is_time_up), [_LABEL])
        await group.start()
        _groups.add(group)
        # The first one is Inspect's default.
        return {name: cls(group, service) for name, service in group.services.items()}

    @classmethod
    async def sample_cleanup(
        cls, task_name: str, config: SandboxEnvironmentConfigType | None, environments: dict[str, SandboxEnvironment], interrupted: bool
    ) -> None:
        group = next(iter(environments.values())).as_type(cls)._group
        try:
            if not interrupted:
                await _judge(group)
        finally:
            _groups.discard(group)
            await group.remove()

    @classmethod
    async def task_cleanup(cls, task_name: str, config: SandboxEnvironmentConfigType | None, cleanup: bool) -> None:
        _builders.clear()
        _warnings.clear()
        while _groups:
            group = _groups.pop()
            if cleanup:
                await group.remove()
            for session in (service.task.session for service in group.services.values()):
                print(f"Session {session.id} is kept. Remove it with: inspect sandbox cleanup quorun {session.id}")

    @classmethod
    async def cli_cleanup(cls, id: str | None) -> None:
        """Removes one session, or all that this provider has created for the token's owner."""
        client = AsyncClient()
        if id is not None:
            await AsyncSession(client, id).delete()
            return
        owner = (await client.request("GET", "/v1/token"))["name"]
        for session in await client.sessions():
            if session.owner == owner and _LABEL in (await client.job(session.job)).labels:
                await _delete(AsyncSession(client, session.id))

    async def exec(
        self,
        cmd: list[str],
        input: str | bytes | None = None,
        cwd: str | None = None,
        env: dict[str, str] | None = None,
        user: str | None = None,
        timeout: float | None = None,
        timeout_retry: bool = True,
        concurrency: bool = True,
    ) -> ExecResult[str]:
        # Inspect shows the model an error with these words, and ends the sample after any other.
        if any("\0" in word for word in cmd):
            raise ValueError("embedded null byte")
        command, variables = self._launcher.command(cmd, env or {})
        output_kb = min(self._output_kb, max(1, SandboxEnvironmentLimits.MAX_EXEC_OUTPUT_SIZE // 1024))
        options: RunOptions = {"env": variables, "limits": {"wall_ms": round(1000 * (timeout or LONGEST_S)), "output_kb": output_kb}}
        if cwd:
            options["cwd"] = self._absolute(cwd)
        if user:
            options["user"] = user

        if len(command.encode()) > _INLINE_BYTES:
            script = f"/tmp/.quorun-{uuid4()}"
            await self._write(script, f"rm -f {script}; {command}", "600", user)
            command = f". {script}"
        if isinstance(input, str) and len(input) <= _INLINE_BYTES:
            options["stdin"] = input
        elif input is not None:
            file = f"/tmp/.quorun-{uuid4()}"
            await self._write(file, input, "600", user)
            command = f"exec < {file}; rm -f {file}; {command}"

        run = await self._task.command(command, options)
        if run.verdict == "time_limit":
            self._task.attempt.has_timed_out = True
            raise SandboxTimeoutError(f"Command timed out after {timeout} seconds", run.stdout + run.stderr or None, reason="command")
        if run.exit_code == 126 and run.stderr.partition("\n")[0].endswith(f"{posixpath.basename(cmd[0])}: Permission denied"):
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), cmd[0])
        return ExecResult(success=exit_status(run) == 0, returncode=exit_status(run), stdout=run.stdout, stderr=stderr_of(run))

    def _absolute(self, path: str) -> str:
        return posixpath.normpath(posixpath.join(self._launcher.cwd, path))

    async def _write(self, path: str, content: str | bytes, mode: str | None, user: str | None) -> None:
        await self._task.call(lambda session: session.write(path, content, mode=mode, user=user))

    async def write_file(self, file: str, contents: str | bytes, *, user: str | None = None) -> None:
        with _os_errors(file):
            await self._write(self._absolute(file), contents, None, user)

    @overload
    async def read_file(self, file: str, text: Literal[True] = True, *, user: str | None = None) -> str: ...

    @overload
    async def read_file(self, file: str, text: Literal[False], *, user: str | None = None) -> bytes: ...

    async def read_file(self, file: str, text: bool = True, *, user: str | None = None) -> str | bytes:
        if self._absolute(file) == "/":
            raise IsADirectoryError(errno.EISDIR, os.strerror(errno.EISDIR), file)
        limit = SandboxEnvironmentLimits.MAX_READ_FILE_SIZE
        try:
            with _os_errors(file):
                content = await self._task.call(lambda session: session.read(self._absolute(file), user=user, max_bytes=limit + 1))
        except OSError:
            await self._task.check()
            raise
        await self._task.check()
        if len(content) > limit:
            raise OutputLimitExceededError(SandboxEnvironmentLimits.MAX_READ_FILE_SIZE_STR, None)
        return content.decode() if text else content

    async def connection(self, *, user: str | None = None) -> SandboxConnection:
        words = ["quorun", "session", "shell", self.session.id, *(["--user", user] if user else [])]
        return SandboxConnection(type="quorun", command=shlex.join(words))


async def _judge(group: Group) -> None:
    """Raises if the cluster may have decided the sample's score. A scorer need not use the sandbox, so this follows it."""
    state = sample_state()
    scores = list(state.scores.values()) if state and state.scores else []
    if not scores and group.attempt.loss is not None:
        return  # the sample has this error already

    try:
        await group.check()
        if group.attempt.obstacles and not all(_is_pass(score.value) for score in scores):
            group.attempt.reject_failure()
    except QuorunError as error:
        # Inspect counts the scores of a sample that has an error, except those that are not a number.
        for score in scores:
            score.explanation = f"The score was {score.value}, but {error}"
            score.value = math.nan
        raise


def _is_pass(value: object) -> bool:
    if isinstance(value, Mapping):
        return all(map(_is_pass, value.values()))
    if isinstance(value, Sequence) and not isinstance(value, str):
        return all(map(_is_pass, value))
    return value is not None and bool(value_to_float()(value) >= 1)


def _is_time_up() -> bool:
    try:
        limits = sample_limits()
    except RuntimeError:
        return False  # the sample has not begun
    return any(limit.remaining is not None and limit.remaining <= 0 for limit in (limits.time, limits.working))


@contextmanager
def _os_errors(file: str) -> Iterator[None]:
    try:
        yield
    except RequestError as error:
        if number := _ERRNOS.get(error.type):
            raise OSError(number, os.strerror(number), file) from error
        raise


async def _plan(client: AsyncClient, config: SandboxEnvironmentConfigType | None, metadata: Mapping[str, object]) -> list[ServicePlan]:
    def without_network(**service: object) -> dict[str, Any]:
        return {"services": {"default": {**service, "command": "tail -f /dev/null", "network_mode": "none"}}}

    source: Path | dict[str, Any]
    if config is None:
        source = without_network(image=(await client.request("GET", "/v1/languages/python"))["image"])
    elif isinstance(config, ComposeConfig):
        source = config.model_dump(by_alias=True, exclude_none=True)
    elif is_dockerfile(config):
        source = without_network(build={"dockerfile": Path(config).name})
    elif isinstance(config, str):
        source = Path(config)
    else:
        raise TypeError(f"the sandbox's configuration must be a Dockerfile or a compose file, not {type(config).__name__}")

    folder = Path(config).absolute().parent if isinstance(config, str) else Path.cwd()
    of_sample = {f"SAMPLE_METADATA_{name.replace(' ', '_').upper()}": str(value) for name, value in metadata.items()}
    return plan_services(load([source], folder, os.environ | of_sample), folder, internet_hosts())


async def _delete(session: AsyncSession) -> None:
    try:
        await session.delete()
    except RequestError as error:
        if error.type != "unknown-session":
            raise
