"""The keys of a compose file that sessions can follow, in the long syntax. Any other key is refused by its name."""

import difflib
import re
import shlex
from pathlib import Path
from typing import Annotated, Any, ClassVar, Literal

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, ValidationError, model_validator

from .._tasks.plan import Servers
from ..options import Limits

_SECONDS = {"ns": 1e-9, "us": 1e-6, "ms": 1e-3, "s": 1, "m": 60, "h": 3600}
_ROOT_CAPABILITIES = {"CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "NET_BIND_SERVICE", "SETFCAP", "SETGID", "SETUID", "SYS_CHROOT"}
_WITHOUT_EFFECT = {"blkio_config", "cpu_shares", "cpuset", "dns", "dns_opt", "oom_kill_disable", "oom_score_adj", "platform", "ports"}
"""Keys of a service that are taken with a warning."""


def _kibibytes(size: object) -> int:
    parts = re.fullmatch(r"(\d+(?:\.\d+)?) ?([kmgt]?)i?b?", str(size).lower())
    if not parts:
        raise ValueError(f"{size} is not a size such as 512m")
    return int(float(parts[1]) * 1024 ** ["", "k", "m", "g", "t"].index(parts[2])) // 1024


def _seconds(duration: object) -> float:
    part = r"(\d+(?:\.\d+)?)(ns|us|ms|s|m|h)"
    if not re.fullmatch(f"0|(?:{part})+", str(duration)):
        raise ValueError(f"{duration} is not a duration such as 1m30s")
    return sum(float(number) * _SECONDS[unit] for number, unit in re.findall(part, str(duration)))


def _test(test: object) -> object:
    match test:
        case str(line):
            return ["CMD-SHELL", line]
        case [] | ["NONE", *_] | ["CMD" | "CMD-SHELL", _, *_]:
            return test
    raise ValueError("the test of a healthcheck must be NONE, or CMD or CMD-SHELL with a command")


def _is_set(value: object) -> bool:
    return bool(value) and value != "false"


Kibibytes = Annotated[int, BeforeValidator(_kibibytes)]
Seconds = Annotated[float, BeforeValidator(_seconds)]
Words = Annotated[list[str], BeforeValidator(lambda words: shlex.split(words) if isinstance(words, str) else words)]
Condition = Literal["service_started", "service_healthy", "service_completed_successfully"]


class _Section(BaseModel):
    # Values can be secrets.
    model_config = ConfigDict(coerce_numbers_to_str=True, hide_input_in_errors=True)

    NEEDLESS: ClassVar[frozenset[str]] = frozenset()
    """Keys that change nothing for a task."""

    @classmethod
    def _unsupported(cls, section: dict[str, Any]) -> str:
        used = {str(key) for key, value in section.items() if _is_set(value) and not str(key).startswith("x-")}
        return ", ".join(sorted(used - cls.model_fields.keys() - cls.NEEDLESS))

    @classmethod
    def _check(cls, section: dict[str, Any]) -> dict[str, Any]:
        if unsupported := cls._unsupported(section):
            raise ValueError(f"Quorun does not support {unsupported}")
        return section

    @model_validator(mode="before")
    @classmethod
    def _reject_unsupported(cls, section: object) -> object:
        if not isinstance(section, dict):
            return {} if section is None else section
        return cls._check({key: value for key, value in section.items() if value is not None})


class Build(_Section):
    NEEDLESS = frozenset({"cache_from", "cache_to", "labels", "network", "platforms", "pull", "tags"})

    context: Path | None = None
    default_context: Path
    dockerfile: str = "Dockerfile"
    dockerfile_inline: str | None = None
    args: dict[str, str] = {}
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
    NEEDLESS = frozenset({"labels"})

    resources: _Resources = _Resources()
    replicas: Literal[1, "1"] = 1


class _EnvFile(_Section):
    path: Path
    required: bool = True


class _Dependency(_Section):
    NEEDLESS = frozenset({"restart"})

    condition: Condition = "service_started"
    required: bool = True


class _Membership(_Section):
    NEEDLESS = frozenset({"gw_priority", "priority"})

    aliases: list[str] = []


class _VolumeOptions(_Section):
    nocopy: bool = False


class Volume(_Section):
    NEEDLESS = frozenset({"bind", "consistency", "tmpfs"})

    type: Literal["bind", "volume", "tmpfs"]
    source: str | None = None
    target: str
    read_only: bool = False
    volume: _VolumeOptions = _VolumeOptions()
    is_relative: bool = False
    """Whether the file has named the source by a relative path."""


class Healthcheck(_Section):
    """A setting that is empty or zero comes from the image."""

    test: Annotated[list[str], BeforeValidator(_test)] = []
    disable: bool = False
    interval: Seconds = 0
    timeout: Seconds = 0
    start_period: Seconds = 0
    start_interval: Seconds = 0
    retries: int = 0


class _Extension(BaseModel):
    """Settings that Compose has no words for."""

    model_config = ConfigDict(extra="forbid")

    ignore: list[str] = []
    limits: Limits = {}
    network: list[str] | None = None
    servers: Servers = {}


class Service(_Section):
    NEEDLESS = frozenset(
        {"annotations", "attach", "develop", "expose", "label_file", "labels", "logging", "pull_policy", "pull_refresh_after"}
        | {"mem_reservation", "mem_swappiness", "memswap_limit", "tty"}
    )

    image: str | None = None
    build: Build | None = None
    entrypoint: Words | None = None
    command: Words | None = None
    working_dir: str | None = None
    user: str | None = None
    environment: dict[str, str] = {}
    env_file: list[_EnvFile] = []
    stdin_open: bool = False

    depends_on: dict[str, _Dependency] = {}
    healthcheck: Healthcheck = Healthcheck()
    restart: str = Field(default="no", pattern=r"^(no|always|unless-stopped|on-failure(:\d+)?)$")
    init: bool = False
    stop_signal: str = "TERM"
    stop_grace_period: Seconds = 10
    scale: Literal[1, "1"] = 1

    network_mode: str | None = None
    networks: dict[str, _Membership] = {}
    container_name: str | None = None
    hostname: str | None = None
    links: list[str] = []
    extra_hosts: list[str] = []

    volumes: list[Volume] = []
    tmpfs: list[str] = []

    cpus: float | None = None
    mem_limit: Kibibytes | None = None
    pids_limit: int | None = None
    shm_size: Kibibytes | None = None
    deploy: _Deploy = _Deploy()

    is_default: bool = Field(default=False, alias="x-default")
    quorun: _Extension = Field(default=_Extension(), alias="x-quorun")
    without_effect: list[str] = []
    """Keys that were taken although they have no effect."""

    @classmethod
    def _check(cls, section: dict[str, Any]) -> dict[str, Any]:
        ignored = _Extension.model_validate(section.get("x-quorun", {})).ignore
        # An ignored host name still leads to the service.
        kept = {key: value for key, value in section.items() if key not in ignored or key == "hostname"}
        if kept.get("restart") is False:
            kept["restart"] = "no"
        if {str(name).upper().removeprefix("CAP_") for name in kept.get("cap_add", [])} <= _ROOT_CAPABILITIES:
            kept.pop("cap_add", None)

        harmless = _WITHOUT_EFFECT | ({"runtime"} if kept.get("runtime") in ("runc", "crun", "runsc") else set())
        kept["without_effect"] = [key for key in sorted(harmless) if _is_set(kept.pop(key, None))]
        for key in cls._unsupported(kept).split(", "):
            if meant := difflib.get_close_matches(key, cls.model_fields, cutoff=0.9):
                raise ValueError(f"the key {key} is unknown; did you mean {meant[0]}?")
        has_hostname = bool(kept.get("hostname")) and "hostname" not in ignored
        if unsupported := ", ".join(filter(None, [cls._unsupported(kept), "hostname" if has_hostname else ""])):
            raise ValueError(f"Quorun does not support {unsupported}; {hint_to_ignore(unsupported)}")
        return kept


class _Network(_Section):
    NEEDLESS = frozenset({"attachable", "driver_opts", "enable_ipv4", "enable_ipv6", "ipam", "labels", "name"})

    driver: Literal["bridge", "overlay"] = "bridge"
    internal: bool = False


class _NamedVolume(_Section):
    NEEDLESS = frozenset({"labels", "name"})

    driver: Literal["local"] = "local"


class ComposeFile(_Section):
    # A service that uses `configs` or `secrets` is refused.
    NEEDLESS = frozenset({"configs", "name", "secrets", "version"})

    services: dict[str, Service] = Field(min_length=1)
    networks: dict[str, _Network] = {}
    volumes: dict[str, _NamedVolume] = {}


def validate(document: object) -> ComposeFile:
    """Raises an error that has each fault with its place in the file."""
    try:
        return ComposeFile.model_validate(document)
    except ValidationError as error:
        places = ((".".join(map(str, fault["loc"])) or "the compose file", fault["msg"]) for fault in error.errors())
        raise ValueError("\n".join(f"{place}: {text.removeprefix('Value error, ')}" for place, text in places)) from None


def hint_to_ignore(keys: str) -> str:
    return f"if the task works without, add `x-quorun: {{ignore: [{keys}]}}`"
