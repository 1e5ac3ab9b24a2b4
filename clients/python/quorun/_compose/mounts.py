"""The volumes of services. Sessions share no files, so each volume becomes a plain directory or a copy."""

import itertools
import posixpath
from collections.abc import Mapping
from pathlib import Path

from .._tasks.plan import Mount
from .schema import Service, Volume, hint_to_ignore


def _refusal(name: str, reason: str) -> ValueError:
    return ValueError(f"service {name}: Quorun does not support these volumes, because {reason}; {hint_to_ignore('volumes')}")


def _overlap(one: Volume, other: Volume) -> bool:
    if one.source is None or other.source is None:
        return False
    return Path(one.source).is_relative_to(other.source) or Path(other.source).is_relative_to(one.source)


def reject_shared_volumes(services: Mapping[str, Service]) -> None:
    """Raises if one service could write what another one reads."""
    volumes = [(name, volume) for name, service in services.items() for volume in service.volumes]
    for (name, one), (other_name, other) in itertools.combinations(volumes, 2):
        if name != other_name and _overlap(one, other) and not (one.read_only and other.read_only):
            raise _refusal(name, f"it shares {one.source} with {other_name}")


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
