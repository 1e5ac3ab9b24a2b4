"""What a task asks of each of its containers."""

import os
import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal

from pydantic import ConfigDict, with_config
from typing_extensions import TypedDict

from ..options import EnvironmentOptions, Limits
from ..results import LimitReached

_FIELDS = {"memory": "memory_kb", "processes": "processes", "cpus": "cpus", "disk": "disk_mb"}
"""Fields of `limits`, by the kind under which a run reports them."""


def internet_hosts(hosts: str | None = None) -> list[str]:
    """Returns the hosts that stand for the internet, by default those of QUORUN_SESSION_NETWORK."""
    return (os.environ.get("QUORUN_SESSION_NETWORK", "") if hosts is None else hosts).replace(",", " ").split()


@with_config(ConfigDict(extra="forbid"))
class Servers(TypedDict, total=False):
    """Commands that bring a task's servers back after a fork or the loss of a node."""

    start: list[str]
    ready: str
    ready_timeout_s: int


@dataclass
class Terms:
    """The limits that a task has set itself. Any other one is the cluster's."""

    limits: Limits = field(default_factory=Limits)
    has_internet: bool = False
    """Whether Docker would let it reach any host."""
    own_names: set[str] = field(default_factory=set)
    other_names: set[str] = field(default_factory=set)
    """Host names of the task's other services."""

    def includes(self, reached: LimitReached) -> bool:
        """Returns whether a program would have met this limit in Docker too."""
        if reached.kind != "network":
            return _FIELDS.get(reached.kind, "") in self.limits
        if not self.has_internet or reached.host in self.other_names:
            return True
        # No host on the internet has a name without a dot.
        return reached.host not in self.own_names and re.fullmatch(r"[\w-]+", reached.host or "") is not None


@dataclass(frozen=True)
class Recipe:
    """What an environment is built from."""

    options: EnvironmentOptions
    context: Path | None = None
    dockerfile: Path | None = None
    """File that `options` begins with. It can have an ignore file of its own."""


@dataclass(frozen=True)
class Mount:
    """A path that is prepared before a service starts. Only a `directory` keeps the image's files."""

    target: str
    kind: Literal["directory", "empty", "temporary", "copy"]
    source: Path | None = None


@dataclass
class ServicePlan:
    name: str
    recipe: Recipe
    is_primary: bool = True
    """Whether the agent works in it."""
    terms: Terms = field(default_factory=Terms)
    env: dict[str, str] = field(default_factory=dict)
    network: list[str] = field(default_factory=list)
    follows_policy: bool = True
    """Whether it leaves its network to the framework's policy. One that names its own networks does not, as in Harbor."""
    links: dict[str, str] = field(default_factory=dict)
    """Names of services, by the host names that lead to them."""
    host_lines: list[str] = field(default_factory=list)
    """Further lines of /etc/hosts."""
    mounts: list[Mount] = field(default_factory=list)
    shared_paths: dict[str, str] = field(default_factory=dict)
    """Paths whose changes Docker would show to another service, with the name of that one."""
    least_memory_kb: int = 0
    depends_on: dict[str, str] = field(default_factory=dict)
    """Compose's conditions, by service."""
    healthcheck: dict[str, Any] = field(default_factory=dict)
    """Fields that replace those of the image's health check."""
    restart: str = "no"
    has_open_input: bool = False
    has_init: bool = False
    stop_signal: str = "TERM"
    stop_grace_s: float = 10
    servers: Servers = field(default_factory=Servers)
    warnings: list[str] = field(default_factory=list)
