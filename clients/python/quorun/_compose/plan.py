"""The translation of a compose file's services into plans for sessions."""

import graphlib
import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from dotenv import dotenv_values

from .._tasks.plan import Recipe, ServicePlan, Terms
from ..options import EnvironmentOptions, Limits
from .mounts import plan_mounts, shared_paths
from .networks import OWN_NAMES, check_networks, has_internet, host_entries, reachable_names
from .schema import ComposeFile, Healthcheck, Service, hint_to_ignore, validate


def plan_services(document: Mapping[str, Any], root: Path, internet: list[str], primary: str | None = None) -> list[ServicePlan]:
    """Translates a loaded compose file. The agent's service comes first.

    `root` has the files of the task, and `internet` the hosts that stand for the internet. Without a
    `primary`, the agent's service is chosen as in Inspect.
    """
    file = validate(document)
    primary = primary or _default_service(file)
    plans = [_plan(name, file, root, internet, primary) for name in sorted(file.services, key=lambda name: name != primary)]
    try:
        graphlib.TopologicalSorter({plan.name: plan.depends_on for plan in plans}).prepare()
    except graphlib.CycleError as cycle:
        raise ValueError(f"depends_on has a cycle: {', '.join(cycle.args[1])}") from None
    return plans


def _default_service(file: ComposeFile) -> str:
    marked = [name for name, service in file.services.items() if service.is_default or len(file.services) == 1]
    if not marked and "default" not in file.services:
        raise ValueError("no service is named `default` or has `x-default: true`")
    return marked[-1] if marked else "default"


def _plan(name: str, file: ComposeFile, root: Path, internet: list[str], primary: str) -> ServicePlan:
    service = file.services[name]
    warnings = [f"`{key}` has no effect" for key in service.without_effect]

    limits = _limits(service)
    # Half of a session's memory is shared memory.
    least_memory_kb = 2 * (service.shm_size or 0)
    if least_memory_kb > limits.get("memory_kb", least_memory_kb):
        raise ValueError(f"service {name}: Quorun supports shm_size only with a mem_limit of twice that size; {hint_to_ignore('shm_size')}")

    check_networks(name, file)
    is_open = service.quorun.network is None and has_internet(service, file)
    links = reachable_names(name, file)
    for own_name in sorted(OWN_NAMES & links.keys()):
        if (target := links.pop(own_name)) not in (name, primary):
            raise ValueError(f"service {target}: Quorun does not support the name {own_name}, by which every session means itself")
        if target != name:
            warnings.append(f"the name {own_name} leads to itself, and not to the service {target}")
    host_lines, gateways = host_entries(name, service)
    warnings += [f"`extra_hosts` has no effect for {host}, because a session cannot reach its host" for host in gateways]

    mounts = plan_mounts(name, service, root)
    warnings += [
        f"{volume.target} is a copy that root can write, although it is read-only" for volume in service.volumes if volume.read_only
    ]
    warnings += [f"{mount.target} is a plain directory, not a tmpfs" for mount in mounts if mount.kind == "temporary"]

    all_names = {host for other in file.services for host in (other.lower(), *reachable_names(other, file))}
    own_names = {host for host, target in links.items() if target == name}
    return ServicePlan(
        name=name,
        is_primary=name == primary,
        recipe=_recipe(name, file, internet),
        terms=Terms(limits, is_open, own_names, all_names - own_names),
        env=_variables(service),
        network=internet if is_open else service.quorun.network or [],
        follows_policy=is_open and not service.networks and not service.network_mode,
        links=links,
        host_lines=host_lines,
        mounts=mounts,
        shared_paths=shared_paths(name, file.services),
        least_memory_kb=least_memory_kb,
        depends_on=_dependencies(name, file),
        healthcheck=_healthcheck(service.healthcheck),
        restart=service.restart,
        has_open_input=service.stdin_open,
        has_init=service.init,
        stop_signal=service.stop_signal.upper().removeprefix("SIG"),
        stop_grace_s=service.stop_grace_period,
        servers=service.quorun.servers,
        warnings=warnings,
    )


def _recipe(name: str, file: ComposeFile, internet: list[str]) -> Recipe:
    """Returns the service's Dockerfile, followed by the settings that the service overrides."""
    service = file.services[name]
    # A service can use the image that another one builds.
    builds = [other.build for other in file.services.values() if other.build and other.image and other.image == service.image]
    options: EnvironmentOptions = {"network": internet}
    context = None
    dockerfile = None
    if build := service.build or next(iter(builds), None):
        context = build.context or build.default_context
        dockerfile = None if build.dockerfile_inline else context / build.dockerfile
        lines = [dockerfile.read_text("utf-8-sig") if dockerfile else str(build.dockerfile_inline)]
        if build.target:
            lines.append(f"FROM {build.target}")
        options |= {"args": build.args, "cache": not build.no_cache}
    elif service.image:
        lines = [f"FROM {service.image}"]
    else:
        raise ValueError(f"the service {name} has neither `image` nor `build`")

    if service.working_dir:
        lines.append(f"WORKDIR {service.working_dir}")
    if service.user:
        lines.append(f"USER {service.user}")
    if service.entrypoint is not None:
        lines += [f"ENTRYPOINT {json.dumps([] if service.entrypoint == [''] else service.entrypoint)}", "CMD []"]
    if service.command is not None:
        lines.append(f"CMD {json.dumps(service.command)}")
    options["dockerfile"] = "\n".join(lines)
    return Recipe(options, context, dockerfile)


def _variables(service: Service) -> dict[str, str]:
    found: dict[str, str] = {}
    for file in service.env_file:
        if file.required and not file.path.is_file():
            raise FileNotFoundError(f"the env_file {file.path} does not exist")
        found |= {name: value for name, value in dotenv_values(file.path).items() if value is not None}
    return found | service.environment


def _limits(service: Service) -> Limits:
    deployed = service.deploy.resources.limits
    limits: Limits = {}
    if cpus := deployed.cpus or service.cpus:
        limits["cpus"] = cpus
    if memory_kb := deployed.memory or service.mem_limit:
        limits["memory_kb"] = memory_kb
    if (processes := deployed.pids or service.pids_limit or 0) > 0:
        limits["processes"] = processes
    return limits | service.quorun.limits


def _dependencies(name: str, file: ComposeFile) -> dict[str, str]:
    service = file.services[name]
    conditions = {link.partition(":")[0]: "service_started" for link in service.links}
    conditions |= {other: wanted.condition for other, wanted in service.depends_on.items() if wanted.required or other in file.services}
    if unknown := conditions.keys() - file.services.keys():
        raise ValueError(f"service {name}: depends_on or links has the unknown services {', '.join(sorted(unknown))}")
    return conditions


def _healthcheck(check: Healthcheck) -> dict[str, Any]:
    settings = {
        "test": ["NONE"] if check.disable else check.test,
        "interval_s": check.interval,
        "timeout_s": check.timeout,
        "start_period_s": check.start_period,
        "start_interval_s": check.start_interval,
        "retries": check.retries,
    }
    return {name: value for name, value in settings.items() if value}
