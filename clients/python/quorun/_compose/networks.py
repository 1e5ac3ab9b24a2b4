"""The networks of services: which names each one resolves, and whether it has the internet."""

import ipaddress
import re

from .schema import ComposeFile, Service

OWN_NAMES = {"localhost", "sandbox"}
"""Names by which every session means itself, so that they cannot be links."""


def _networks(service: Service) -> set[str]:
    if service.network_mode is not None:
        return set()
    return set(service.networks) or {"default"}


def check_networks(name: str, file: ComposeFile) -> None:
    service = file.services[name]
    if service.network_mode not in (None, "none", "bridge"):
        raise ValueError(f"service {name}: Quorun does not support network_mode: {service.network_mode}")
    if unknown := _networks(service) - file.networks.keys() - {"default"}:
        raise ValueError(f"service {name}: the file does not define the networks {', '.join(sorted(unknown))}")


def has_internet(service: Service, file: ComposeFile) -> bool:
    internal = {name for name, network in file.networks.items() if network.internal}
    return service.network_mode == "bridge" or bool(_networks(service) - internal)


def reachable_names(name: str, file: ComposeFile) -> dict[str, str]:
    """Returns the services that one shares a network with, also itself, by their host names."""
    service = file.services[name]
    reached = {other: shared for other, theirs in file.services.items() if (shared := _networks(service) & _networks(theirs))}

    names: dict[str, str] = {}
    for other, shared in reached.items():
        theirs = file.services[other]
        aliases = [alias for network in sorted(shared & theirs.networks.keys()) for alias in theirs.networks[network].aliases]
        names |= {alias.lower(): other for alias in (*aliases, theirs.container_name, theirs.hostname) if alias}
    names |= {other.lower(): other for other in reached}
    for other, _, alias in (link.partition(":") for link in service.links):
        if alias and other in reached:
            names[alias.lower()] = other
    return names


def host_entries(name: str, service: Service) -> tuple[list[str], list[str]]:
    """Returns the lines that `extra_hosts` adds to /etc/hosts, and the names that it gives to Docker's host."""
    lines = []
    gateways = []
    for entry in service.extra_hosts:
        parts = re.fullmatch(r"([\w.-]+)[=:]\[?(.*?)\]?", entry)
        if parts and parts[2] == "host-gateway":
            gateways.append(parts[1])
        elif parts and _is_address(parts[2]):
            lines.append(f"{parts[2]} {parts[1]}")
        else:
            raise ValueError(f"service {name}: {entry} in extra_hosts is not NAME=ADDRESS")
    return lines, gateways


def _is_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True
