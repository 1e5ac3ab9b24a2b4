"""Builds of environments, from the directory to the end of the log."""

import asyncio
import json
import tempfile
import time
from collections.abc import AsyncGenerator
from pathlib import Path

from ._context import pack
from ._transport import WAIT_S, Transport, segment
from .errors import BuildError, ClusterError, RequestError
from .options import EnvironmentOptions
from .results import Build, LogEntry

ATTEMPTS = 3
"""Number of times that a build is requested if the nodes that lead it fail."""
LOG_INTERVAL_S = 1


def _untagged_path(name: str) -> str:
    return f"/v1/environments/{segment(name.partition(':')[0])}"


def build_path(name: str, build_id: str) -> str:
    return f"{_untagged_path(name)}/builds/{segment(build_id)}"


async def _request_of(transport: Transport, folder: Path | None, options: EnvironmentOptions) -> EnvironmentOptions:
    """Replaces the paths of this host by the Dockerfile's text and a stored archive."""
    request = options.copy()
    named = request.pop("dockerfile_path", None)
    if named is not None and "dockerfile" in request:
        raise ValueError("`dockerfile` and `dockerfile_path` cannot be combined")
    if folder is not None and "context" in request:
        raise ValueError("a directory and `context` cannot be combined")
    dockerfile = None
    if named is not None:
        dockerfile = (folder or Path()) / named
    elif folder is not None and not request.keys() & {"dockerfile", "image", "environment"}:
        is_needless = "steps" in request and not (folder / "Dockerfile").exists()
        dockerfile = None if is_needless else folder / "Dockerfile"
    if dockerfile is not None:
        request["dockerfile"] = dockerfile.read_bytes().decode("utf-8-sig")
    if folder is not None:
        with tempfile.TemporaryDirectory(prefix="quorun-") as scratch:
            archive = Path(scratch, "context.tar")
            await asyncio.to_thread(pack, folder, dockerfile, archive)
            request["context"] = json.loads(await transport.bytes_of("POST", "/v1/files", archive))["sha256"]
    return request


async def _begin(transport: Transport, name: str, request: EnvironmentOptions) -> tuple[str | None, Build]:
    """Returns the node that leads a new build, unless that has failed at once, and the build."""
    try:
        node, answer = await transport.exchange_json("PUT", f"/v1/environments/{segment(name)}?wait=0", request)
    except RequestError as error:
        if error.type != "build-failed":
            raise
        # The error's own path of the build is cut if the name is long.
        for build in (await transport.json_of("GET", _untagged_path(name)))["builds"]:
            if build["state"] == "failed":
                return None, Build.model_validate(await transport.json_of("GET", build_path(name, build["id"])))
        raise
    return node, Build.model_validate(answer)


async def follow_build(
    transport: Transport, name: str, folder: str | Path | None, options: EnvironmentOptions, is_watched: bool
) -> AsyncGenerator[LogEntry | Build, None]:
    """Builds an environment. Yields the entries of its log, and at last the build, which is ready."""
    request = await _request_of(transport, None if folder is None else Path(folder), options)
    deadline = time.monotonic() + transport.timeout_s
    for _ in range(ATTEMPTS):
        avoided_before = transport.avoid_until.copy()
        node, build = await _begin(transport, name, request)
        # A repeated request joins the build of its first try, whose node may have failed.
        was_repeated = transport.avoid_until != avoided_before
        avoided_until = node and transport.avoid_until[node]
        is_lost = False
        seen = 0
        while True:
            for entry in build.log[seen:]:
                yield entry
            seen = len(build.log)
            if build.state != "building":
                break
            wait_s = min(LOG_INTERVAL_S if is_watched else WAIT_S, deadline - time.monotonic())
            if wait_s <= 0:
                raise ClusterError(f"build {build.id} of {name} has not ended within {transport.timeout_s:g} s")
            # Waiting at the node that leads the build shows when that fails.
            _, answer = await transport.exchange_json(
                "GET", f"{build_path(name, build.id)}?wait={wait_s:.3f}", first=None if is_lost else node
            )
            is_lost = node is not None and transport.avoid_until[node] != avoided_until
            build = Build.model_validate(answer)
        if build.state == "ready":
            yield build
            return
        # A build fails with the node that leads it. The next one continues after the cached steps.
        if not (is_lost or was_repeated):
            break
    raise BuildError(f"the build of {name} has failed: {build.error}", build)
