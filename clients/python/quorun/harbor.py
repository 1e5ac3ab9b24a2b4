"""Environment for Harbor: `harbor run --env quorun.harbor:QuorunEnvironment`.

The cluster builds a task's Dockerfile, so its stages, its here-documents and the settings of its base image apply.
"""

import asyncio
import stat
from collections import defaultdict
from contextlib import suppress
from pathlib import Path
from typing import Any
from uuid import uuid4
from weakref import WeakValueDictionary

import yaml
from harbor.environments.base import BaseEnvironment, ExecResult, SandboxBuildFailedError
from harbor.environments.capabilities import EnvironmentCapabilities, EnvironmentResourceCapabilities
from harbor.environments.tar_transfer import (
    extract_dir_from_bytes,
    pack_dir_to_bytes,
    remote_pack_command,
    remote_unpack_command,
    tar_pack_succeeded,
)
from harbor.models.task.config import NetworkMode, NetworkPolicy, TaskConfig
from pydantic import TypeAdapter

from ._client import AsyncClient, AsyncSession
from ._compose import reject_several_services
from ._tasks import LONGEST_S, Servers, TaskSession, exit_status, internet_hosts, stderr_of
from .errors import BuildError, RequestError
from .options import Limits, RunOptions

_builds: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
"""Lets the trials of a task wait for one build."""
_first_tasks: WeakValueDictionary[int, TaskSession] = WeakValueDictionary()
"""Sessions of the agents, by the identity of their trial's paths. A separate verifier has the same paths."""
_CHECK_TIMEOUT_S = 30
"""Longest time for which a cancelled command looks for a loss."""


class QuorunEnvironment(BaseEnvironment):  # type: ignore[misc]
    """Runs a trial in a session. `network` has the hosts that stand for the internet, separated by commas."""

    def __init__(self, *arguments: Any, network: str | None = None, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._internet = internet_hosts(network)
        self._client = AsyncClient(timeout_s=LONGEST_S)
        self._task: TaskSession | None = None
        self._is_stopped = False

    @staticmethod
    def type() -> str:
        return "quorun"

    @classmethod
    def resource_capabilities(cls) -> EnvironmentResourceCapabilities:
        return EnvironmentResourceCapabilities(cpu_limit=True, memory_limit=True, fractional_cpus=True)

    @property
    def capabilities(self) -> EnvironmentCapabilities:
        return EnvironmentCapabilities(
            disable_internet=True,
            dynamic_network_policy=True,
            network_allowlist=True,
            network_allowlist_hostnames=True,
            network_allowlist_wildcard_hostnames=True,
        )

    @property
    def session(self) -> AsyncSession:
        """The trial's session, which an agent can also fork and rewind."""
        return self._started().session

    def _started(self) -> TaskSession:
        if self._task is None or self._is_stopped:
            raise RuntimeError("the environment has not been started")
        return self._task

    def _is_time_up(self) -> bool:
        """Returns whether Harbor has ended the agent for its time, perhaps between two commands."""
        file = self.trial_paths.exception_message_path
        return bool(file.exists() and "AgentTimeoutError" in file.read_text())

    def _servers(self) -> Servers:
        """Returns the table `metadata.quorun.servers` of the task. Harbor passes no metadata to environments."""
        file = self.environment_dir.parent / "task.toml"
        metadata = TaskConfig.model_validate_toml(file.read_text()).metadata if file.exists() else {}
        return TypeAdapter(Servers).validate_python(metadata.get("quorun", {}).get("servers", {}))

    def _validate_definition(self) -> None:
        if (compose := self.environment_dir / "docker-compose.yaml").exists():
            # Harbor merges the file with one of its own, which has the service `main`.
            services = (yaml.safe_load(compose.read_bytes()) or {}).get("services") or {}
            reject_several_services({"services": {"main": {}, **services}})
            raise ValueError(f"{self.environment_name} has a docker-compose.yaml; move its settings to the Dockerfile and task.toml")
        if not self.task_env_config.docker_image and not (self.environment_dir / "Dockerfile").exists():
            raise FileNotFoundError(f"{self.environment_name} has neither a Dockerfile nor a docker_image")

    def _hosts(self, policy: NetworkPolicy) -> list[str]:
        return self._internet if policy.network_mode == NetworkMode.PUBLIC else list(policy.allowed_hosts)

    def _limits(self) -> Limits:
        limits: Limits = {}
        if cpus := self._effective_cpus:
            limits["cpus"] = cpus
        if memory_mb := self._effective_memory_mb:
            limits["memory_kb"] = memory_mb << 10
        if disk_mb := self._effective_storage_mb:
            limits["disk_mb"] = disk_mb
        return limits

    async def _is_built(self, name: str) -> bool:
        try:
            return "default" in (await self._client.environment(name)).tags
        except RequestError as error:
            if error.status != 404:
                raise
            return False

    async def _build(self, name: str, is_forced: bool) -> None:
        file = self.environment_dir / "Dockerfile"
        image = None if is_forced and file.exists() else self.task_env_config.docker_image
        text = f"FROM {image}" if image else file.read_bytes().decode("utf-8-sig")
        try:
            build = await self._client.build_environment(
                name,
                None if image else self.environment_dir,
                # Harbor starts the ENTRYPOINT of a task with this command in place of its CMD.
                dockerfile=f'{text}\nCMD ["sh", "-c", "sleep infinity"]\n',
                cache=not is_forced,
                limits=self._limits(),
                network=self._internet,
            )
        except BuildError as error:
            raise SandboxBuildFailedError(str(error)) from error
        for warning in build.warnings:
            self.logger.warning("%s: %s", self.environment_name, warning)

    async def start(self, force_build: bool) -> None:
        if (first := _first_tasks.get(id(self.trial_paths))) and first.loss:
            raise first.loss
        name = f"harbor-task-{self.environment_id}"
        async with _builds[name]:
            if force_build or not await self._is_built(name):
                await self._build(name, force_build)
        hosts = self._hosts(self.network_policy)
        self._task = await TaskSession.create(
            self._client, {"environment": name, "env": self._startup_env(), "limits": self._limits(), "network": hosts}, self._is_time_up
        )
        self._is_stopped = False
        _first_tasks.setdefault(id(self.trial_paths), self._task)
        await self._task.register(self._servers())
        await self.ensure_dirs(self._mount_targets(writable_only=True))
        await self._upload_environment_dir_after_start()

    async def stop(self, delete: bool) -> None:
        """Removes the session, unless Harbor wants to keep it. The environment stays for further trials."""
        if self._task is not None and not self._is_stopped and delete:
            await self.session.delete()
        self._is_stopped = True

    async def _apply_network_policy(self, network_policy: NetworkPolicy) -> None:
        await self.session.update(network=self._hosts(network_policy))

    async def exec(
        self,
        command: str,
        cwd: str | None = None,
        env: dict[str, str] | None = None,
        timeout_sec: int | None = None,
        user: str | int | None = None,
    ) -> ExecResult:
        """Runs a command. It raises once the session has lost something, so that this never becomes a reward of 0."""
        options: RunOptions = {"env": self._merge_env(env) or {}, "limits": {"wall_ms": round(1000 * (timeout_sec or LONGEST_S))}}
        if cwd := cwd or self.task_env_config.workdir:
            options["cwd"] = cwd
        if (user := self._resolve_user(user)) is not None:
            options["user"] = str(user)
        task = self._started()
        try:
            run = await task.command(command, options)
        except asyncio.CancelledError:
            # Harbor records the first error, and does not repeat a trial after a timeout.
            with suppress(asyncio.TimeoutError, RequestError):
                await asyncio.wait_for(task.check(), _CHECK_TIMEOUT_S)
            raise
        if run.verdict == "time_limit":
            raise RuntimeError(f"Command timed out after {timeout_sec} seconds")
        return ExecResult(stdout=run.stdout, stderr=stderr_of(run), return_code=exit_status(run))

    async def upload_file(self, source_path: Path | str, target_path: str) -> None:
        source = Path(source_path)
        await self.session.write(target_path, source.read_bytes(), mode=f"{stat.S_IMODE(source.stat().st_mode):o}", user="root")

    async def download_file(self, source_path: str, target_path: Path | str) -> None:
        Path(target_path).write_bytes(await self.session.read(source_path, user="root"))
        await self._started().check()

    async def upload_dir(self, source_dir: Path | str, target_dir: str) -> None:
        archive = f"/tmp/{uuid4()}.tar.gz"
        packed = await asyncio.to_thread(pack_dir_to_bytes, source_dir, compress=True, include_root=False)
        await self.session.write(archive, packed.getvalue(), mode="600", user="root")
        done = await self.exec(f"{remote_unpack_command(archive, target_dir, no_same_owner=True)} && rm -f {archive}", "/", user="root")
        if done.return_code != 0:
            raise RuntimeError(f"{target_dir} cannot be written: {done.stderr}")

    async def download_dir(self, source_dir: str, target_dir: Path | str) -> None:
        archive = f"/tmp/{uuid4()}.tar.gz"
        done = await self.exec(remote_pack_command(source_dir, archive), "/", user="root")
        if not tar_pack_succeeded(done.return_code, stdout=done.stdout, stderr=done.stderr, logger=self.logger):
            raise RuntimeError(f"{source_dir} cannot be read: {done.stderr}")
        packed = await self.session.read(archive, user="root")
        await self.session.remove(archive, user="root")
        Path(target_dir).mkdir(parents=True, exist_ok=True)
        await asyncio.to_thread(extract_dir_from_bytes, packed, target_dir)
