"""Lists of the API, read page by page. Each has its items under the name of its path."""

from collections.abc import AsyncGenerator, Mapping
from typing import TypeVar

from pydantic import BaseModel

from ._transport import Transport, query_of

PAGE_SIZE = 100

Item = TypeVar("Item", bound=BaseModel)


async def items_of(
    transport: Transport, name: str, kind: type[Item], filters: Mapping[str, object], limit: int | None = None
) -> AsyncGenerator[Item, None]:
    """Yields the items of a list, up to `limit`."""
    cursor = None
    count = 0
    while True:
        size = filters.get("limit") if limit is None else min(limit - count, PAGE_SIZE)
        page = await transport.json_of("GET", f"/v1/{name}?{query_of({**filters, 'cursor': cursor, 'limit': size})}")
        for item in page[name]:
            yield kind.model_validate(item)
        count += len(page[name])
        cursor = page.get("next_cursor")
        if not cursor or count == limit:
            return


async def list_all(transport: Transport, name: str, kind: type[Item], filters: Mapping[str, object]) -> list[Item]:
    return [item async for item in items_of(transport, name, kind, filters)]
