"""The environments of tasks. Each is named by what it is built from, so that evaluations share it."""

import asyncio
import hashlib
import json
import tarfile
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from .._client import AsyncClient
from .._context import pack
from ..errors import BuildError, RequestError
from ..options import EnvironmentOptions, Limits
from ..results import Build
from .maxima import OF_BUILDS, with_maxima
from .plan import Recipe
from .room import keep_spare_room, lock_of, remove_file, with_room

_ATTEMPTS = 3
"""Number of times that a build begins if other evaluations remove its files."""
_RELEASE_PAUSES_S = (0, 0.1, 0.2, 0.5, 1)
"""Pauses before the tries to remove a context. The session of a build ends shortly after the build."""


@dataclass(frozen=True)
class Built:
    name: str
    build: Build


class Builder:
    """Builds each recipe once.

    An environment that exists already is taken as it is (`reuse`), built again from its cached steps
    (`refresh`), or built anew (`force`).
    """

    def __init__(self, client: AsyncClient, prefix: str, mode: Literal["reuse", "refresh", "force"]) -> None:
        self.client = client
        self._prefix = prefix
        self._mode = mode
        self._built: dict[str, Built] = {}

    async def environment(self, recipe: Recipe, warn: Callable[[str], object]) -> Built:
        key = repr(recipe)
        # Recipes with the same Dockerfile wait for each other, and then share its cached steps.
        async with lock_of(recipe.dockerfile or key):
            if key not in self._built:
                self._built[key] = await self._provide(recipe, warn)
            return self._built[key]

    def forget(self, recipe: Recipe) -> None:
        """Notes that an environment has been removed."""
        self._built.pop(repr(recipe), None)

    async def _provide(self, recipe: Recipe, warn: Callable[[str], object]) -> Built:
        with tempfile.TemporaryDirectory(prefix="quorun-") as scratch:
            archive = Path(scratch, "context.tar") if recipe.context else None
            name = f"{self._prefix}-{await asyncio.to_thread(_pack_and_hash, recipe, archive)}"
            if self._mode == "reuse" and (build := await self._existing(name)):
                return Built(name, build)

            options: EnvironmentOptions = {**recipe.options, "cache": False} if self._mode == "force" else recipe.options
            build = await with_room(self.client, lambda: self._build(name, options, archive), kept=name)
        await keep_spare_room(self.client, kept=name)
        for warning in build.warnings:
            # The adapters run the check, and links reach every port.
            if "HEALTHCHECK" not in warning and "EXPOSE" not in warning:
                warn(warning)
        return Built(name, build)

    async def _existing(self, name: str) -> Build | None:
        try:
            build_id = (await self.client.environment(name)).tags.get("default")
            return await self.client.environment_build(name, build_id) if build_id else None
        except RequestError as error:
            if error.type != "unknown-environment":
                raise
            return None

    async def _build(self, name: str, options: EnvironmentOptions, archive: Path | None, attempts: int = _ATTEMPTS) -> Build:
        """Builds with the cluster's largest limits, because those of a container do not apply to its build in Docker."""
        context = await self.client.upload(archive) if archive else None
        request: EnvironmentOptions = {**options, "context": context} if context else options

        async def build(limits: Limits) -> Build:
            limited: EnvironmentOptions = {**request, "limits": limits}
            return await self.client.build_environment(name, **limited)

        try:
            return await with_maxima(self.client, OF_BUILDS, {}, build)
        except (BuildError, RequestError) as error:
            if attempts == 1 or not ("has been removed meanwhile" in str(error) or await self._is_missing(context)):
                raise
            return await self._build(name, options, archive, attempts - 1)
        finally:
            if context:
                await self._release(context)

    async def _is_missing(self, context: str | None) -> bool:
        return context is not None and bool((await self.client.request("POST", "/v1/files/missing", {"sha256": [context]}))["missing"])

    async def _release(self, context: str) -> None:
        """Removes a context, which would count towards the quota for weeks. One that stays needed belongs to another build."""
        for pause_s in _RELEASE_PAUSES_S:
            await asyncio.sleep(pause_s)
            if await remove_file(self.client, context):
                return


def _pack_and_hash(recipe: Recipe, archive: Path | None) -> str:
    """Writes the context, and returns a hash of the recipe. As in Docker's cache, the times of files do not count."""
    digest = hashlib.sha256(json.dumps([recipe.options["dockerfile"], recipe.options.get("args")], sort_keys=True).encode())
    if recipe.context and archive:
        pack(recipe.context, recipe.dockerfile, archive)
        with tarfile.open(archive) as packed:
            for entry in packed:
                digest.update(json.dumps([entry.name, entry.isdir(), entry.mode, entry.linkname, entry.size]).encode())
                if entry.isfile() and (content := packed.extractfile(entry)):
                    while piece := content.read(1 << 20):
                        digest.update(piece)
    return digest.hexdigest()[:32]
