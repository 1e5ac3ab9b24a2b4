"""A compose file with one service, as the requests for an environment and a session."""

import json
import re
import shlex
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any

from dotenv import dotenv_values
from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, model_validator

from ._interpolation import interpolate
from ._tasks import Servers, internet_hosts
from .options import EnvironmentOptions, Limits, SessionOptions

_NEEDLESS = {"init", "expose", "labels", "mem_reservation", "memswap_limit", "pull_policy", "stdin_open", "stop_grace_period", "tty"}
_CHANGING_RESULTS = {"hostname", "restart", "shm_size", "ulimits"}
"""Keys without an effect on which a task's score can depend. They are refused unless `x-quorun.ignore` names them."""
_WITHOUT_EFFECT = {"platform", "ports", *_CHANGING_RESULTS}
_DEFAULT_MEMORY_KB = 1 << 20
_SECONDS = {"us": 1e-6, "ms": 1e-3, "s": 1, "m": 60, "h": 3600}


def _kibibytes(size: object) -> int:
    parts = re.fullmatch(r"(\d+(?:\.\d+)?) ?([kmgt]?)i?b?", str(size).lower())
    if not parts:
        raise ValueError(f"{size} is not a size such as 512m")
    return int(float(parts[1]) * 1024 ** ["", "k", "m", "g", "t"].index(parts[2])) // 1024


def _seconds(duration: object) -> float:
    part = r"(\d+(?:\.\d+)?)(us|ms|s|m|h)"
    if not re.fullmatch(f"0|(?:{part})+", str(duration)):
        raise ValueError(f"{duration} is not a duration such as 1m30s")
    return sum(float(number) * _SECONDS[unit] for number, unit in re.findall(part, str(duration)))


def _pairs(variables: object) -> object:
    if isinstance(variables, list):
        return {name: value if equals else None for name, equals, value in (str(pair).partition("=") for pair in variables)}
    if isinstance(variables, dict):
        return {name: json.dumps(value) if isinstance(value, bool) else value for name, value in variables.items()}
    return variables or {}


Kibibytes = Annotated[int, BeforeValidator(_kibibytes)]
Seconds = Annotated[float, BeforeValidator(_seconds)]
Variables = Annotated[dict[str, str | None], BeforeValidator(_pairs)]
Words = Annotated[list[str], BeforeValidator(lambda words: shlex.split(words) if isinstance(words, str) else words)]


class _Section(BaseModel):
    # Values can be secrets.
    model_config = ConfigDict(coerce_numbers_to_str=True, hide_input_in_errors=True)

    @model_validator(mode="before")
    @classmethod
    def _reject_unsupported(cls, section: object) -> object:
        if isinstance(section, dict):
            used = {str(key) for key, value in section.items() if value and not str(key).startswith("x-")}
            if unsupported := used - cls.model_fields.keys() - _NEEDLESS - _WITHOUT_EFFECT:
                raise ValueError(f"Quorun does not support {', '.join(sorted(unsupported))}")
        return section


class _Build(_Section):
    context: str = "."
    dockerfile: str = "Dockerfile"
    dockerfile_inline: str | None = None
    args: Variables = {}
    target: str | None = None
    no_cache: bool = False


class _Amounts(_Section):
    cpus: float | None = None
    memory: Kibibytes | None = None
    pids: int | None = None


class _Resources(_Section):
    limits: _Amounts = _Amounts()
    reservations: _Amounts = _Amounts()


class _Deploy(_Section):
    resources: _Resources = _Resources()


class _EnvFile(_Section):
    path: str
    required: bool = True


class Healthcheck(_Section):
    test: str | list[str] = []
    disable: bool = False
    interval: Seconds = 30
    timeout: Seconds = 30
    start_period: Seconds = 0
    start_interval: Seconds = 5
    retries: int = 3

    def argv(self) -> list[str]:
        """Returns the check's program, or nothing if there is no check."""
        match [] if self.disable else self.test:
            case str(line) | ["CMD-SHELL", line]:
                return ["/bin/sh", "-c", line]
            case ["CMD", *words]:
                return words
            case [] | ["NONE"]:
                return []
        raise ValueError("the test of a healthcheck must begin with CMD, CMD-SHELL or NONE")


class _Extension(BaseModel):
    """Settings that Compose has no words for."""

    model_config = ConfigDict(extra="forbid")

    ignore: list[str] = []
    limits: Limits = {}
    network: list[str] | None = None
    servers: Servers = {}


class _Service(_Section):
    image: str | None = None
    build: Annotated[_Build | None, BeforeValidator(lambda build: {"context": build} if isinstance(build, str) else build)] = None
    entrypoint: Words | None = None
    command: Words | None = None
    working_dir: str | None = None
    user: str | None = None
    environment: Variables = {}
    env_file: str | list[str | _EnvFile] = []
    network_mode: str | None = None
    networks: list[str] | dict[str, Any] = []
    cpus: float | None = None
    mem_limit: Kibibytes | None = None
    pids_limit: int | None = None
    shm_size: Kibibytes | None = None
    deploy: _Deploy = _Deploy()
    healthcheck: Healthcheck = Healthcheck()
    quorun: _Extension = Field(default=_Extension(), alias="x-quorun")


class ComposeFile(BaseModel):
    model_config = ConfigDict(hide_input_in_errors=True)

    services: dict[str, _Service]
    networks: dict[str, dict[str, Any] | None] | None = None


@dataclass
class ServicePlan:
    name: str
    context: Path | None
    environment: EnvironmentOptions
    session: SessionOptions
    healthcheck: Healthcheck
    servers: Servers
    ignored: list[str]
    """Keys of the service that have no effect."""


def reject_several_services(document: object) -> None:
    if not isinstance(document, dict) or not isinstance(document.get("services"), dict) or not document["services"]:
        raise ValueError("the compose file has no services")
    names = [*map(str, document["services"]), *(["those of `include`"] if document.get("include") else [])]
    if len(names) > 1:
        raise ValueError(f"the compose file has several services ({', '.join(names)}), but a session is one container")


def plan_service(document: Any, folder: Path, variables: Mapping[str, str]) -> ServicePlan:
    """Translates a parsed compose file. Its paths and its `.env` are in `folder`."""
    reject_several_services(document)
    variables = {**_resolve(dotenv_values(folder / ".env"), {}), **variables}
    file = ComposeFile.model_validate(interpolate(document, variables))
    [(name, service)] = file.services.items()

    limits = _limits(service)
    environment: EnvironmentOptions = {"dockerfile": _dockerfile(service, folder), "network": internet_hosts()}
    # As in Docker, a small limit of the service does not slow down or fail its build.
    environment["limits"] = limits if limits.get("memory_kb", 0) > _DEFAULT_MEMORY_KB else service.quorun.limits
    if service.build:
        environment["args"] = _resolve(service.build.args, variables)
        environment["cache"] = not service.build.no_cache

    return ServicePlan(
        name=name,
        context=folder / service.build.context if service.build else None,
        environment=environment,
        session={"env": _resolve(_variables(service, folder), variables), "limits": limits, "network": _hosts(service, file)},
        healthcheck=service.healthcheck,
        servers=service.quorun.servers,
        ignored=_ignored_keys(document["services"][name], service, limits),
    )


def _ignored_keys(section: Mapping[str, object], service: _Service, limits: Limits) -> list[str]:
    """Returns the keys that have no effect, but raises for those that can change a score."""
    keys = {key for key in _WITHOUT_EFFECT if section.get(key) and section[key] != "no"} - set(service.quorun.ignore)
    # Half of a session's memory is shared memory.
    if service.shm_size and 2 * service.shm_size <= limits.get("memory_kb", 0):
        keys.discard("shm_size")

    if refused := ", ".join(sorted(keys & _CHANGING_RESULTS)):
        hint = " For shm_size, a mem_limit of twice that size is enough." if "shm_size" in keys else ""
        raise ValueError(f"Quorun does not support {refused}; if the task works without, add `x-quorun: {{ignore: [{refused}]}}`.{hint}")
    return sorted(keys)


def _dockerfile(service: _Service, folder: Path) -> str:
    """Returns the service's Dockerfile, followed by the settings that the service overrides."""
    if build := service.build:
        lines = [build.dockerfile_inline or (folder / build.context / build.dockerfile).read_text("utf-8-sig")]
        if build.target:
            lines.append(f"FROM {build.target}")
    elif service.image:
        lines = [f"FROM {service.image}"]
    else:
        raise ValueError("the service has neither `image` nor `build`")

    if service.working_dir:
        lines.append(f"WORKDIR {service.working_dir}")
    if service.user:
        lines.append(f"USER {service.user}")
    if service.entrypoint is not None:
        lines += [f"ENTRYPOINT {json.dumps(service.entrypoint)}", "CMD []"]
    if service.command is not None:
        lines.append(f"CMD {json.dumps(service.command)}")
    return "\n".join(lines)


def _variables(service: _Service, folder: Path) -> dict[str, str | None]:
    found: dict[str, str | None] = {}
    for entry in [service.env_file] if isinstance(service.env_file, str) else service.env_file:
        file = _EnvFile(path=entry) if isinstance(entry, str) else entry
        if file.required and not (folder / file.path).is_file():
            raise FileNotFoundError(f"the env_file {folder / file.path} does not exist")
        found |= dotenv_values(folder / file.path)
    return found | service.environment


def _resolve(pairs: Mapping[str, str | None], variables: Mapping[str, str]) -> dict[str, str]:
    """Gives each name without a value that of the variable, or leaves it out."""
    return {name: variables[name] if value is None else value for name, value in pairs.items() if value is not None or name in variables}


def _limits(service: _Service) -> Limits:
    deployed = service.deploy.resources.limits
    limits: Limits = {}
    if cpus := service.cpus or deployed.cpus:
        limits["cpus"] = cpus
    if memory_kb := service.mem_limit or deployed.memory:
        limits["memory_kb"] = memory_kb
    if (processes := service.pids_limit or deployed.pids or 0) > 0:
        limits["processes"] = processes
    return limits | service.quorun.limits


def _hosts(service: _Service, file: ComposeFile) -> list[str]:
    if service.network_mode not in (None, "none", "bridge"):
        raise ValueError(f"Quorun does not support network_mode: {service.network_mode}")
    if service.quorun.network is not None:
        return service.quorun.network
    networks = [(file.networks or {}).get(name) or {} for name in service.networks or ["default"]]
    is_closed = service.network_mode == "none" or all(network.get("internal") for network in networks)
    return [] if is_closed else internet_hosts()
