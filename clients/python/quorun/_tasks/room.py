"""Room in the owner's quotas, which is made by removing the adapters' unused environments."""

import asyncio
import re
from collections.abc import Awaitable, Callable, Hashable
from typing import TypeVar
from weakref import WeakValueDictionary

from .._client import AsyncClient
from .._transport import log
from ..errors import BuildError, RequestError
from ..results import Environment

T = TypeVar("T")

_OWN_NAME = re.compile(r"(harbor-task|inspect|mini)-[0-9a-f]{32}")
_REFUSALS = ("file-quota", "too-many-environments")
_FULL = re.compile(r"--files-per-owner-mb|storage quota exceeded")
"""Words for a full quota, in the texts of builds and losses."""
_SPARE = 0.1
"""Part of the quota of files that builds leave free for sessions."""

_locks: WeakValueDictionary[Hashable, asyncio.Lock] = WeakValueDictionary()
_rounds = 0
"""Number of times that this process has made room."""


def lock_of(key: Hashable) -> asyncio.Lock:
    """Returns a lock of the running event loop. It lasts while it is used."""
    return _locks.setdefault((asyncio.get_running_loop(), key), asyncio.Lock())


def names_full_quota(text: str) -> bool:
    return _FULL.search(text) is not None


async def with_room(client: AsyncClient, call: Callable[[], Awaitable[T]], kept: str | None = None) -> T:
    """Repeats a call that a quota refuses, while environments other than `kept` can be removed."""
    while True:
        rounds = _rounds
        try:
            return await call()
        except (BuildError, RequestError) as error:
            if not (error.type in _REFUSALS if isinstance(error, RequestError) else names_full_quota(str(error))):
                raise
            async with lock_of("room"):
                if rounds == _rounds and not await make_room(client, kept):
                    raise


async def keep_spare_room(client: AsyncClient, kept: str) -> None:
    """Makes room ahead, because a run whose files find none cannot be repeated."""
    async with lock_of("room"):
        while True:
            page = await client.request("GET", "/v1/files?limit=1")
            if page.get("used_bytes", 0) <= (1 - _SPARE) * page.get("quota_bytes", 0) or not await make_room(client, kept):
                return


async def make_room(client: AsyncClient, kept: str | None = None) -> bool:
    """Removes the older half of the unused environments. Returns whether there was one."""
    global _rounds
    environments = await client.environments()
    used = {kept, *((session.environment or "").partition(":")[0] for session in await client.sessions())}
    unused = sorted((found for found in environments if _is_idle(found) and found.name not in used), key=_last_change)
    names = [found.name for found in unused[: (len(unused) + 1) // 2]]
    if not names:
        return False

    log.warning("removing unused environments to make room: %s", ", ".join(names))
    # The files of a removed environment would count until they expire.
    files = [file for file in await client.files() if any(user["kind"] == "environment" and user["id"] in names for user in file.needed_by)]
    for name in names:
        await _unless_gone(client.delete_environment(name))
    for file in files:
        await remove_file(client, file.sha256)
    _rounds += 1
    return True


async def remove_file(client: AsyncClient, sha256: str) -> bool:
    """Removes a stored file, unless something needs it. Returns whether it is gone."""
    try:
        await _unless_gone(client.delete_file(sha256))
    except RequestError as error:
        if error.type != "file-needed":
            raise
        return False
    return True


def _is_idle(environment: Environment) -> bool:
    return bool(_OWN_NAME.fullmatch(environment.name)) and all(build.state != "building" for build in environment.builds)


def _last_change(environment: Environment) -> str:
    return max(build.changed_at for build in environment.builds)


async def _unless_gone(removal: Awaitable[None]) -> None:
    try:
        await removal
    except RequestError as error:
        if error.status != 404:
            raise
