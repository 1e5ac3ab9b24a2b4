"""The volumes of services. Sessions share no files, so each volume becomes a plain directory or a copy."""

import itertools
import posixpath
from collections.abc import Mapping
from pathlib import Path

from .._tasks.plan import Mount
from .schema import Service, Volume


def _refusal(name: str, reason: str) -> ValueError:
    return ValueError(f"service {name}: Quorun does not support these volumes, because {reason}")


def shared_paths(name: str, services: Mapping[str, Service]) -> dict[str, str]:
    """Returns the paths at which a service could write what another one mounts, with the other's name.

    Services often mount the same files of a task only to read them, and copies serve for that. A volume
    without such files can only be meant for an exchange, and is refused.
    """
    writable = [volume for volume in services[name].volumes if volume.source and not volume.read_only]
    others = [(other, volume) for other, service in services.items() if other != name for volume in service.volumes if volume.source]

    paths = {}
    for own, (other, theirs) in itertools.product(writable, others):
        own_source = Path(str(own.source))
        outer, inner = sorted([own_source, Path(str(theirs.source))])
        if not inner.is_relative_to(outer):
            continue
        if own.type != "bind" or not (inner.is_file() or any(inner.glob("[!.]*"))):
            raise _refusal(name, f"it shares {inner} with {other}")
        paths[posixpath.normpath(f"{own.target}/{inner.relative_to(own_source).as_posix()}")] = other
    return paths


def plan_mounts(name: str, service: Service, root: Path) -> list[Mount]:
    """Returns the mounts, each before those within it. `root` has the files of the task."""
    volumes = [*service.volumes, *(Volume(type="tmpfs", target=entry.partition(":")[0]) for entry in service.tmpfs)]
    by_target = {posixpath.normpath(volume.target): volume for volume in volumes}

    mounts: list[Mount] = []
    for target, volume in sorted(by_target.items()):
        if not target.startswith("/") or not target.strip("/"):
            raise _refusal(name, f"{target} is not an absolute path below /")
        if volume.type == "bind":
            source = Path(volume.source or "/")
            if not volume.is_relative and not source.is_relative_to(root.resolve()):
                raise _refusal(name, f"{source} belongs to the host")
            # Docker creates a source that is missing.
            mounts.append(Mount(target, "copy", source) if source.exists() else Mount(target, "empty"))
        elif volume.type == "tmpfs":
            if target != "/dev/shm":
                mounts.append(Mount(target, "temporary"))
        else:
            # A volume hides the files of a bind mount around it.
            is_in_copy = any(mount.kind == "copy" and target.startswith(f"{mount.target}/") for mount in mounts)
            mounts.append(Mount(target, "empty" if is_in_copy or volume.volume.nocopy else "directory"))
    return mounts
