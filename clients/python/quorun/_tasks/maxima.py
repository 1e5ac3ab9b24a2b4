"""The largest limits of a cluster, for tasks that name none, as containers have none by default."""

from collections.abc import Awaitable, Callable, Sequence
from typing import TypeVar, cast

from .._client import AsyncClient
from ..errors import RequestError
from ..options import Limits

T = TypeVar("T")

OF_SESSIONS = ("memory_kb", "processes", "disk_mb")
"""Limits that cost nothing until they are used. Placement counts `cpus`."""
OF_BUILDS = (*OF_SESSIONS, "cpus")
_ABOVE_ALL = {"memory_kb": 1 << 40, "processes": 1 << 30, "disk_mb": 1 << 30, "cpus": 1 << 16}

_known: dict[tuple[str, ...], dict[str, float]] = {}
"""Lowest bounds that the nodes have named, by the URLs of their cluster."""


async def with_maxima(client: AsyncClient, fields: Sequence[str], named: Limits, request: Callable[[Limits], Awaitable[T]]) -> T:
    """Makes a request with the named limits, and with the maximum for each other one of `fields`.

    A node tells its maximum when it refuses more, and the nodes of a cluster can differ.
    """
    known = _known.setdefault(tuple(client._transport.urls), dict(_ABOVE_ALL))
    while True:
        asked = {name: known[name] for name in fields if name not in named}
        try:
            return await request(cast(Limits, {**asked, **named}))
        except RequestError as error:
            name = (error.field or "").removeprefix("limits.")
            if name not in asked or not isinstance(error.limit, int | float) or error.limit >= asked[name]:
                raise
            known[name] = min(known[name], error.limit)
