"""Environment for Harbor: `harbor run --env quorun.harbor:QuorunEnvironment`.

The cluster builds a task's Dockerfiles, so their stages, their here-documents and the settings of their base images apply.
"""

import asyncio
import os
import stat
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any
from uuid import uuid4
from weakref import WeakValueDictionary

from harbor.environments.base import BaseEnvironment, ExecResult, SandboxBuildFailedError
from harbor.environments.capabilities import EnvironmentCapabilities, EnvironmentResourceCapabilities
from harbor.environments.docker.compose_env import legacy_log_mount_env_vars
from harbor.environments.tar_transfer import (
    extract_dir_from_bytes,
    pack_dir_to_bytes,
    remote_pack_command,
    remote_unpack_command,
    tar_pack_succeeded,
)
from harbor.models.task.config import NetworkMode, NetworkPolicy, TaskConfig
from harbor.trial.trial import Trial
from harbor.verifier.factory import VerifierFactory
from pydantic import TypeAdapter

from ._client import AsyncClient, AsyncSession
from ._compose.files import load
from ._compose.plan import plan_services
from ._tasks.attempt import Attempt
from ._tasks.environments import Builder
from ._tasks.group import Group
from ._tasks.plan import Servers, ServicePlan, internet_hosts
from ._tasks.service import Service
from ._tasks.session import LONGEST_S, exit_status, stderr_of
from .errors import BuildError, ClusterError, QuorunError, RequestError
from .options import RunOptions

_MAIN = "main"
_CHECK_TIMEOUT_S = 30
"""Longest time for which a cancelled command looks for a loss."""
_LAST_CHECK_TIMEOUT_S = 300
"""The same for the end of an environment, whose services may have to be restored."""


class _Trial(Attempt):
    """The attempt of a trial, which its agent's environment and those of separate verifiers share."""

    def __init__(self, paths: Any, warn: Callable[[str], object]) -> None:
        super().__init__(self._has_timeout, warn)
        self.groups: list[Group] = []
        """Those that are running."""
        self._paths = paths

    def _has_timeout(self) -> bool:
        """Returns whether Harbor has ended the agent for its time, perhaps between two commands."""
        file = self._paths.exception_message_path
        return bool(file.exists() and "AgentTimeoutError" in file.read_text())

    async def check(self) -> None:
        for group in self.groups:
            await group.check()

    async def verify(self, run_verifier: Callable[[], Any]) -> Any:
        """Runs a verifier, and raises if the cluster may have decided its reward."""
        # This also restores the services that a node has lost.
        await self.check()
        try:
            result = await run_verifier()
        except Exception:
            await self.check()
            self.reject_failure()
            raise

        await self.check()
        rewards = result.rewards or {"reward": 0}
        if rewards.get("reward", min(rewards.values())) < 1:
            self.reject_failure()
        return result


_trials: WeakValueDictionary[int, _Trial] = WeakValueDictionary()
"""By the identity of their paths, which all environments of a trial have."""


class QuorunEnvironment(BaseEnvironment):  # type: ignore[misc]
    """Runs each service of a trial in a session. `network` has the hosts that stand for the internet, separated by commas."""

    def __init__(self, *arguments: Any, network: str | None = None, **options: Any) -> None:
        self._is_validating = False
        super().__init__(*arguments, **options)
        self._internet = internet_hosts(network)
        self._client = AsyncClient(timeout_s=LONGEST_S)
        warn = partial(self.logger.warning, "%s: %s", self.environment_name)
        self._trial = _trials.setdefault(id(self.trial_paths), _Trial(self.trial_paths, warn))
        self._group: Group | None = None
        self._has_started = False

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
            docker_compose=True,
            dynamic_network_policy=True,
            network_allowlist=True,
            network_allowlist_hostnames=True,
            network_allowlist_wildcard_hostnames=True,
        )

    @property
    def session(self) -> AsyncSession:
        """The session of the service `main`, which an agent can also fork and rewind."""
        return self._service().task.session

    def _service(self, name: str | None = None) -> Service:
        if self._group is None:
            raise RuntimeError("the environment has not been started")
        if (name or _MAIN) not in self._group.services:
            raise ValueError(f"{self.environment_name} has no service {name}")
        return self._group.services[name or _MAIN]

    # Harbor validates a task before its trial begins, where an error ends the whole job. `start` does it instead.

    def _validate_definition(self) -> None:
        pass

    _validate_resource_mode_support = _validate_gpu_support = _validate_tpu_support = _validate_windows_support = _validate_definition

    def validate_network_policy_support(self, network_policy: NetworkPolicy | None = None) -> None:
        if self._is_validating:
            super().validate_network_policy_support(network_policy)

    def _validate(self) -> None:
        self._is_validating = True
        super()._validate_resource_mode_support()
        super()._validate_gpu_support()
        super()._validate_tpu_support()
        super()._validate_windows_support()
        self._validate_network_policy_support()

    def _compose_document(self, force_build: bool) -> dict[str, Any]:
        """Merges the task's compose files with Harbor's own definition of `main`, as its Docker environment does."""
        folder = self.environment_dir.resolve()
        has_dockerfile = (folder / "Dockerfile").exists()
        prebuilt = None if force_build and has_dockerfile else self.task_env_config.docker_image
        files = [file for file in (folder / "docker-compose.yaml", *self.extra_docker_compose_paths) if file.exists()]
        if not prebuilt and not has_dockerfile and not files:
            raise FileNotFoundError(f"{self.environment_name} has neither a Dockerfile, a docker-compose.yaml nor a docker_image")

        memory = self._effective_memory_mb and f"{self._effective_memory_mb}M"
        main = {"command": ["sh", "-c", "sleep infinity"], "cpus": self._effective_cpus, "mem_limit": memory}
        if prebuilt or has_dockerfile:
            main |= {"image": prebuilt} if prebuilt else {"image": "hb__main", "build": "."}
        logs = legacy_log_mount_env_vars(self._mounts, host_value="target")
        of_harbor = {
            "CONTEXT_DIR": folder,
            "MAIN_IMAGE_NAME": "hb__main",
            "PREBUILT_IMAGE_NAME": prebuilt,
            "CPUS": main["cpus"],
            "MEMORY": memory,
        }
        variables = {**self._startup_env(), **os.environ, **logs, **{name: str(value) for name, value in of_harbor.items() if value}}
        document = load([{"services": {_MAIN: main}}, *files], folder, variables)

        merged = document["services"][_MAIN]
        merged["environment"] = (merged.get("environment") or {}) | self._startup_env()
        # Harbor downloads the logs of `main`.
        merged["volumes"] = [volume for volume in merged.get("volumes") or [] if volume.get("source") not in logs.values()]
        if prebuilt and merged.get("image") == prebuilt:
            merged.pop("build", None)
        return document

    def _plan(self, force_build: bool) -> list[ServicePlan]:
        plans = plan_services(self._compose_document(force_build), self.environment_dir.parent, self._internet, _MAIN)
        plans[0].servers = plans[0].servers | self._servers()
        for plan in plans:
            if plan.follows_policy:
                self._set_policy(plan, self.network_policy)
            for warning in plan.warnings:
                self._trial.warn(f"service {plan.name}: {warning}")
        return plans

    def _servers(self) -> Servers:
        """Returns the table `metadata.quorun.servers` of the task. Harbor passes no metadata to environments."""
        file = self.environment_dir.parent / "task.toml"
        metadata = TaskConfig.model_validate_toml(file.read_text()).metadata if file.exists() else {}
        return TypeAdapter(Servers).validate_python(metadata.get("quorun", {}).get("servers", {}))

    def _set_policy(self, plan: ServicePlan, policy: NetworkPolicy) -> None:
        plan.terms.has_internet = policy.network_mode == NetworkMode.PUBLIC
        plan.network = self._internet if plan.terms.has_internet else list(policy.allowed_hosts)

    async def start(self, force_build: bool) -> None:
        if self._trial.loss:
            raise self._trial.loss
        self._validate()
        group = Group(self._plan(force_build), Builder(self._client, "harbor-task", "force" if force_build else "reuse"), self._trial)
        try:
            await group.start()
        except BuildError as error:
            raise SandboxBuildFailedError(str(error)) from error
        self._group = group
        self._has_started = True
        self._trial.groups.append(group)
        await self.ensure_dirs(self._mount_targets(writable_only=True))
        await self._upload_environment_dir_after_start()

    async def stop(self, delete: bool) -> None:
        """Removes the sessions, unless Harbor wants to keep them. The environments stay for further trials."""
        if (group := self._group) is None:
            return
        self._group = None
        self._trial.groups.remove(group)
        try:
            # A separate verifier can follow.
            await asyncio.wait_for(group.check(), _LAST_CHECK_TIMEOUT_S)
        except (QuorunError, asyncio.TimeoutError) as error:
            self._trial.loss = self._trial.loss or ClusterError(f"the agent's services could not be checked at their end: {error!r}")
        finally:
            if delete:
                await group.remove()

    async def stop_service(self, service: str) -> None:
        await self._service(service).stop()

    async def _apply_network_policy(self, network_policy: NetworkPolicy) -> None:
        for service in self._group.services.values() if self._group else []:
            if service.plan.follows_policy:
                # What was refused so far belongs to the earlier policy.
                await service.task.check()
                self._set_policy(service.plan, network_policy)
                await service.task.call(partial(AsyncSession.update, network=service.plan.network))

    async def exec(
        self,
        command: str,
        cwd: str | None = None,
        env: dict[str, str] | None = None,
        timeout_sec: int | None = None,
        user: str | int | None = None,
    ) -> ExecResult:
        """Runs a command. It raises once the trial has lost something, so that this never becomes a reward of 0."""
        cwd = cwd or self.task_env_config.workdir
        return await self._run(self._service(), command, cwd, self._merge_env(env) or {}, timeout_sec, self._resolve_user(user))

    async def service_exec(
        self,
        command: str,
        *,
        service: str | None = None,
        cwd: str | None = None,
        env: dict[str, str] | None = None,
        timeout_sec: int | None = None,
        user: str | int | None = None,
    ) -> ExecResult:
        if self.is_main_service(service):
            return await self.exec(command, cwd, env, timeout_sec, user)
        line, variables = self._service(service).launcher.command(["sh", "-c", command], env or {})
        return await self._run(self._service(service), line, cwd, variables, timeout_sec, user)

    async def _run(
        self, service: Service, command: str, cwd: str | None, env: dict[str, str], timeout_sec: int | None, user: str | int | None
    ) -> ExecResult:
        options: RunOptions = {"env": env, "limits": {"wall_ms": round(1000 * (timeout_sec or LONGEST_S))}}
        if cwd:
            options["cwd"] = cwd
        if user is not None:
            options["user"] = str(user)
        try:
            run = await service.task.command(command, options)
        except asyncio.CancelledError:
            self._trial.has_timed_out = True
            # Harbor records the first error, and does not repeat a trial after a timeout.
            with suppress(asyncio.TimeoutError, RequestError):
                await asyncio.wait_for(service.task.check(), _CHECK_TIMEOUT_S)
            raise
        if run.verdict == "time_limit":
            self._trial.has_timed_out = True
            raise RuntimeError(f"Command timed out after {timeout_sec} seconds")
        return ExecResult(stdout=run.stdout, stderr=stderr_of(run), return_code=exit_status(run))

    async def _write(self, path: str, content: bytes, mode: int) -> None:
        await self._service().task.call(lambda session: session.write(path, content, mode=f"{mode:o}", user="root"))

    async def upload_file(self, source_path: Path | str, target_path: str) -> None:
        source = Path(source_path)
        await self._write(target_path, source.read_bytes(), stat.S_IMODE(source.stat().st_mode))

    async def upload_dir(self, source_dir: Path | str, target_dir: str) -> None:
        archive = f"/tmp/{uuid4()}.tar.gz"
        packed = await asyncio.to_thread(pack_dir_to_bytes, source_dir, compress=True, include_root=False)
        await self._write(archive, packed.getvalue(), 0o600)
        done = await self.exec(f"{remote_unpack_command(archive, target_dir, no_same_owner=True)} && rm -f {archive}", "/", user="root")
        if done.return_code != 0:
            raise RuntimeError(f"{target_dir} cannot be written: {done.stderr}")

    async def download_file(self, source_path: str, target_path: Path | str) -> None:
        await self.service_download_file(source_path, target_path)

    async def download_dir(self, source_dir: str, target_dir: Path | str) -> None:
        # Harbor also asks for the logs of a trial that could not start, which has none.
        if self._has_started:
            await self.service_download_dir(source_dir, target_dir)

    async def service_download_file(self, source_path: str, target_path: Path | str, *, service: str | None = None) -> None:
        task = self._service(service).task
        Path(target_path).write_bytes(await task.call(lambda session: session.read(source_path, user="root")))
        await task.check()

    async def service_download_dir(self, source_dir: str, target_dir: Path | str, *, service: str | None = None) -> None:
        task = self._service(service).task
        archive = f"/tmp/{uuid4()}.tar.gz"
        done = await self.service_exec(remote_pack_command(source_dir, archive), service=service, cwd="/", user="root")
        if not tar_pack_succeeded(done.return_code, stdout=done.stdout, stderr=done.stderr, logger=self.logger):
            raise RuntimeError(f"{source_dir} cannot be read: {done.stderr}")
        packed = await task.call(lambda session: session.read(archive, user="root"))
        await task.call(lambda session: session.remove(archive, user="root"))
        Path(target_dir).mkdir(parents=True, exist_ok=True)
        await asyncio.to_thread(extract_dir_from_bytes, packed, target_dir)


def _create_verifier(*arguments: Any, environment: Any, **options: Any) -> Any:
    """Wraps the factory of all verifiers, because an environment learns nothing of its reward."""
    verifier = _plain_create_verifier(*arguments, environment=environment, **options)
    if isinstance(environment, QuorunEnvironment):
        verifier.verify = partial(environment._trial.verify, verifier.verify)
    return verifier


def _record_exception(trial: Any, error: BaseException) -> None:
    """Wraps the method that keeps a trial's first error, because the cluster's can be the cause of the agent's."""
    first = trial.result.exception_info
    if isinstance(error, ClusterError) and first and first.exception_message != str(error):
        trial.logger.info("%s replaces %s: %s", type(error).__name__, first.exception_type, first.exception_message)
        trial.result.exception_info = None
    _plain_record_exception(trial, error)


_plain_record_exception = Trial._record_exception
Trial._record_exception = _record_exception
_plain_create_verifier = VerifierFactory.create_verifier_from_config
VerifierFactory.create_verifier_from_config = staticmethod(_create_verifier)
