"""Sandbox provider for Inspect: `inspect eval TASK --sandbox quorun`. Each sample gets a session."""

import asyncio
import errno
import hashlib
import json
import os
import posixpath
import shlex
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Literal, overload
from uuid import uuid4

import anyio
import yaml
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
from ._compose import Healthcheck, ServicePlan, plan_service
from ._tasks import LONGEST_S, Launcher, TaskSession, exit_status, stderr_of
from ._transport import log
from .errors import QuorunError, RequestError
from .options import RunOptions

_LABEL = "inspect"
_INLINE_BYTES = 64 << 10
"""Size above which a command or its input is sent as a file."""
_OUTPUT_KB = 4096
"""Most output that a cluster keeps of a stream."""
_HEALTH_INTERVAL_S = 0.5
_ERRNOS = {"unknown-session-file": errno.ENOENT, "permission-denied": errno.EACCES, "wrong-path-type": errno.EISDIR}

# State of the evaluation, until `task_cleanup`.
_building: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
_built: set[str] = set()
_sessions: set[str] = set()


@sandboxenv(name="quorun")
class QuorunSandboxEnvironment(SandboxEnvironment):  # type: ignore[misc]
    def __init__(self, task: TaskSession, launcher: Launcher, output_kb: int) -> None:
        super().__init__()
        self._task = task
        self._launcher = launcher
        self._output_kb = output_kb

    @property
    def session(self) -> AsyncSession:
        """The sample's session, which a solver or a scorer can also fork and rewind."""
        return self._task.session

    @classmethod
    def config_files(cls) -> list[str]:
        return ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml", "Dockerfile"]

    @classmethod
    async def sample_init(
        cls, task_name: str, config: SandboxEnvironmentConfigType | None, metadata: dict[str, str]
    ) -> dict[str, SandboxEnvironment]:
        client = AsyncClient(timeout_s=LONGEST_S)
        plan = await _plan(client, config, metadata)
        task = await TaskSession.create(
            client, {**plan.session, "environment": await _build(client, plan), "labels": [_LABEL]}, _is_time_up
        )
        _sessions.add(task.session.id)
        try:
            launcher = Launcher(await task.command(Launcher.PROBE, {}))
            sandbox = cls(task, launcher, plan.session["limits"].get("output_kb", _OUTPUT_KB))
            await sandbox._wait_until_healthy(plan.healthcheck)
            await task.register(plan.servers)
        except Exception:
            await _delete(task.session.id)
            raise
        return {plan.name: sandbox}

    @classmethod
    async def sample_cleanup(
        cls, task_name: str, config: SandboxEnvironmentConfigType | None, environments: dict[str, SandboxEnvironment], interrupted: bool
    ) -> None:
        for environment in environments.values():
            task = environment.as_type(cls)._task
            try:
                # A scorer need not use the sandbox.
                if not interrupted and task.loss is None and _is_time_up():
                    await task.check()
            finally:
                await _delete(task.session.id)

    @classmethod
    async def task_cleanup(cls, task_name: str, config: SandboxEnvironmentConfigType | None, cleanup: bool) -> None:
        _building.clear()
        _built.clear()
        while _sessions:
            session_id = _sessions.pop()
            if cleanup:
                await _delete(session_id)
            else:
                print(f"Session {session_id} is kept. Remove it with: inspect sandbox cleanup quorun {session_id}")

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
                await _delete(session.id)

    async def _wait_until_healthy(self, check: Healthcheck) -> None:
        argv = check.argv()
        deadline = time.monotonic() + check.start_period + check.retries * check.interval
        while argv:
            try:
                result = await self.exec(argv, timeout=check.timeout)
                if result.success:
                    return
                failure = f"exit code {result.returncode}: {(result.stdout + result.stderr)[-1000:]}"
            except TimeoutError as error:
                failure = str(error)
            if time.monotonic() > deadline:
                raise QuorunError(f"the service's healthcheck has failed: {failure}")
            await asyncio.sleep(_HEALTH_INTERVAL_S)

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
            await self.session.write(script, f"rm -f {script}; {command}", mode="600", user=user)
            command = f". {script}"
        if isinstance(input, str) and len(input) <= _INLINE_BYTES:
            options["stdin"] = input
        elif input is not None:
            file = f"/tmp/.quorun-{uuid4()}"
            await self.session.write(file, input, mode="600", user=user)
            command = f"exec < {file}; rm -f {file}; {command}"

        run = await self._task.command(command, options)
        if run.verdict == "time_limit":
            raise SandboxTimeoutError(f"Command timed out after {timeout} seconds", run.stdout + run.stderr or None, reason="command")
        if run.exit_code == 126 and run.stderr.partition("\n")[0].endswith(f"{posixpath.basename(cmd[0])}: Permission denied"):
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), cmd[0])
        return ExecResult(success=exit_status(run) == 0, returncode=exit_status(run), stdout=run.stdout, stderr=stderr_of(run))

    def _absolute(self, path: str) -> str:
        return posixpath.normpath(posixpath.join(self._launcher.cwd, path))

    async def write_file(self, file: str, contents: str | bytes, *, user: str | None = None) -> None:
        with _os_errors(file):
            await self.session.write(self._absolute(file), contents, user=user)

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
                content = await self.session.read(self._absolute(file), user=user, max_bytes=limit + 1)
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


async def _plan(client: AsyncClient, config: SandboxEnvironmentConfigType | None, metadata: Mapping[str, object]) -> ServicePlan:
    def without_network(**service: object) -> dict[str, Any]:
        return {"services": {"default": {**service, "command": "tail -f /dev/null", "network_mode": "none"}}}

    if config is None:
        document = without_network(image=(await client.request("GET", "/v1/languages/python"))["image"])
    elif isinstance(config, ComposeConfig):
        document = config.model_dump(by_alias=True, exclude_none=True)
    elif is_dockerfile(config):
        document = without_network(build={"dockerfile": Path(config).name})
    elif isinstance(config, str):
        document = yaml.safe_load(Path(config).read_bytes())
    else:
        raise TypeError(f"the sandbox's configuration must be a Dockerfile or a compose file, not {type(config).__name__}")

    folder = Path(config).absolute().parent if isinstance(config, str) else Path.cwd()
    of_sample = {f"SAMPLE_METADATA_{name.replace(' ', '_').upper()}": str(value) for name, value in metadata.items()}
    return plan_service(document, folder, os.environ | of_sample)


async def _build(client: AsyncClient, plan: ServicePlan) -> str:
    """Builds a service once in each evaluation, and returns the environment's name."""
    name = "inspect-" + hashlib.sha256(json.dumps([str(plan.context), plan.environment]).encode()).hexdigest()[:32]
    async with _building[name]:
        if name not in _built:
            build = await client.build_environment(name, plan.context, **plan.environment)
            for warning in build.warnings + [f"`{key}` has no effect" for key in plan.ignored]:
                log.warning("service %s: %s", plan.name, warning)
            _built.add(name)
    return name


async def _delete(session_id: str) -> None:
    try:
        with anyio.CancelScope(shield=True):
            await AsyncSession(AsyncClient(), session_id).delete()
    except RequestError as error:
        if error.type != "unknown-session":
            raise
    _sessions.discard(session_id)
