"""Requests that move on to another node when one fails."""

import asyncio
import functools
import json
import logging
import os
import random
import ssl
import time
import uuid
from collections.abc import AsyncGenerator, Iterable, Mapping, Sequence
from contextlib import ExitStack, suppress
from io import BytesIO
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

import aiohttp

from .errors import ClusterError, RequestError

WAIT_S = 10
"""Time for which a node holds a request for an unfinished job."""
SILENCE_S = 25.0
"""Silence after which a node counts as failed. Streams have a comment every 15 s."""
CONNECT_S = 5
AVOID_S = 10
"""Time for which other nodes are preferred to one that has failed."""
BROKEN = (aiohttp.ClientError, asyncio.TimeoutError, ConnectionError)

log = logging.getLogger("quorun")
_pools: dict[asyncio.AbstractEventLoop, AsyncGenerator[aiohttp.ClientSession, None]] = {}


async def _keep_pool(loop: asyncio.AbstractEventLoop) -> AsyncGenerator[aiohttp.ClientSession, None]:
    """Yields the connections of an event loop. The loop closes its generators at its end, so clients need no `close`."""
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0), cookie_jar=aiohttp.DummyCookieJar()) as pool:
        try:
            while True:
                yield pool
        finally:
            del _pools[loop]


async def _pool() -> aiohttp.ClientSession:
    loop = asyncio.get_running_loop()
    if loop not in _pools:
        _pools[loop] = _keep_pool(loop)
    return await anext(_pools[loop])


async def _read(response: aiohttp.ClientResponse, max_bytes: int | None) -> bytes:
    if max_bytes is None:
        return await response.read()
    try:
        return await response.content.readexactly(max_bytes)
    except asyncio.IncompleteReadError as shorter:
        return shorter.partial


@functools.cache
def _tls(ca_file: str) -> ssl.SSLContext:
    return ssl.create_default_context(cafile=ca_file)


def segment(name: str) -> str:
    """Escapes a name for use in a path."""
    if name in ("", ".", ".."):
        raise ValueError(f"{name!r} is not a valid name")
    return quote(name, safe="")


def query_of(parameters: Mapping[str, object]) -> str:
    """Writes a query. Lists get commas between their items, and `from_` becomes `from`."""
    pairs: dict[str, str | list[str]] = {}
    for name, value in parameters.items():
        if isinstance(value, Iterable) and not isinstance(value, str):
            items = [str(item) for item in value]
            # A label can contain commas, so each is a parameter of its own.
            pairs[name] = items if name == "label" else ",".join(items)
        elif isinstance(value, bool):
            pairs[name] = str(value).lower()
        elif value is not None:
            pairs[name.removesuffix("_")] = str(value)
    return urlencode(pairs, doseq=True)


class Transport:
    def __init__(self, urls: str | Sequence[str] | None, token: str | None, ca_file: str | None, timeout_s: float, retry_s: float) -> None:
        urls = os.environ.get("QUORUN_URL", "") if urls is None else urls
        self.urls = [url.strip().rstrip("/") for url in (urls.split(",") if isinstance(urls, str) else urls) if url.strip()]
        if not self.urls:
            raise ValueError("no node URL was given: pass the URLs of the nodes, or set QUORUN_URL")
        for url in self.urls:
            if urlsplit(url).scheme not in ("http", "https") or not urlsplit(url).hostname:
                raise ValueError(f"{url!r} is not an address such as http://HOST:PORT")
        token = token or os.environ.get("QUORUN_TOKEN")
        self.headers = {"Authorization": f"Bearer {token.strip()}"} if token else {}
        self.ca_file = ca_file or os.environ.get("QUORUN_CA_FILE")
        self.timeout_s = timeout_s
        self.retry_s = retry_s
        self.avoid_until = dict.fromkeys(self.urls, 0.0)
        self.turn = -1

    def next_node(self) -> str:
        """Takes the nodes in turn. If all have failed recently, returns the one that failed first."""
        self.turn += 1
        good = [url for url in self.urls if self.avoid_until[url] <= time.monotonic()]
        return good[self.turn % len(good)] if good else min(self.urls, key=self.avoid_until.__getitem__)

    async def send(self, method: str, url: str, headers: dict[str, str], body: bytes | Path | None = None) -> aiohttp.ClientResponse:
        pool = await _pool()
        with ExitStack() as stack:
            data = stack.enter_context(body.open("rb")) if isinstance(body, Path) else body
            return await pool.request(
                method,
                url,
                # aiohttp warns about large bodies that it cannot send in pieces.
                data=BytesIO(data) if isinstance(data, bytes) and len(data) > 2**20 else data,
                headers=self.headers | headers,
                ssl=_tls(self.ca_file) if self.ca_file else True,
                timeout=aiohttp.ClientTimeout(total=self.timeout_s + SILENCE_S, sock_connect=CONNECT_S, sock_read=SILENCE_S),
                allow_redirects=False,
            )

    async def open_socket(self, url: str, protocol: str) -> "aiohttp.ClientWebSocketResponse[bool]":
        pool = await _pool()
        tls = _tls(self.ca_file) if self.ca_file else True
        handshake = pool.ws_connect(url, protocols=[protocol], headers=self.headers, ssl=tls, max_msg_size=0)
        return await asyncio.wait_for(handshake, SILENCE_S)

    async def bytes_of(self, method: str, path: str, body: bytes | Path | None = None) -> bytes:
        return (await self.exchange(method, path, body, {}))[1]

    async def exchange(
        self,
        method: str,
        path: str,
        body: bytes | Path | None,
        headers: dict[str, str],
        first: str | None = None,
        max_bytes: int | None = None,
    ) -> tuple[str, bytes]:
        """Returns the node that has answered, and its answer. The first try goes to `first`, if given."""
        retries = Retries(self, f"{method} {path}")
        while True:
            node = first if first and not retries.failures else self.next_node()
            try:
                async with await self.send(method, node + path, headers, body) as response:
                    if response.status < 300:
                        return node, await _read(response, max_bytes)
                    if method == "DELETE" and response.status == 404 and retries.failures:
                        return node, b""  # the try whose answer was lost has removed it
                    await retries.after_answer(node, response)
            except BROKEN as error:
                await retries.after(node, f"{type(error).__name__}: {error}")

    async def json_of(self, method: str, path: str, body: object = None, key: str | None = None) -> Any:
        return (await self.exchange_json(method, path, body, key))[1]

    async def json_if(self, method: str, path: str, body: object, if_match: str | None, if_none_match: str | None = None) -> Any:
        """Makes a call that the node refuses unless these preconditions hold."""
        conditions = {name: tag for name, tag in [("If-Match", if_match), ("If-None-Match", if_none_match)] if tag is not None}
        return (await self.exchange_json(method, path, body, headers=conditions))[1]

    async def exchange_json(
        self,
        method: str,
        path: str,
        body: object = None,
        key: str | None = None,
        first: str | None = None,
        headers: dict[str, str] | None = None,
    ) -> tuple[str, Any]:
        headers = {"Content-Type": "application/json", **(headers or {})}
        if method != "GET":
            headers["Idempotency-Key"] = key or str(uuid.uuid4())
        node, answer = await self.exchange(
            method, path, None if body is None else json.dumps(body, allow_nan=False).encode(), headers, first
        )
        try:
            return node, json.loads(answer or "null")
        except ValueError:
            raise ClusterError(f"{method} {path}: the response is not JSON: {answer[:200]!r}") from None


class Retries:
    """The failures of one request, and the pauses between its tries."""

    def __init__(self, transport: Transport, request: str) -> None:
        self.transport = transport
        self.request = request
        self.deadline = time.monotonic() + transport.timeout_s
        self.reset()

    def reset(self) -> None:
        self.failures: dict[str, str] = {}
        self.failing_since: float | None = None
        self.backoff_s = 0.05

    async def after_answer(self, node: str, response: aiohttp.ClientResponse) -> None:
        text, document = await response.text(errors="replace"), {}
        with suppress(ValueError):
            if response.content_type == "application/problem+json":
                document = json.loads(text)
        error = RequestError(f"HTTP {response.status}: {document.get('detail', text[:200])}", response.status, document)
        busy = error.status == 429 or error.type == "session-busy"
        if not busy and error.status < 500 and error.status != 408:
            raise error
        asked = response.headers.get("Retry-After", "")
        await self.after(node, str(error), int(asked) if asked.isdecimal() else 0, busy)

    async def after(self, node: str, failure: str, pause_s: float = 0, busy: bool = False) -> None:
        """Waits until the next try is due, or raises if there is no time for it."""
        log.info("%s failed at %s: %s", self.request, node, failure)
        now = time.monotonic()
        self.failures[node] = failure
        self.transport.avoid_until[node] = now + AVOID_S
        # A busy cluster works, so it gets the whole timeout.
        self.failing_since = None if busy else self.failing_since or now
        deadline = min(self.deadline, self.failing_since + self.transport.retry_s) if self.failing_since else self.deadline
        pause_s += self.backoff_s * random.SystemRandom().uniform(0.5, 1)  # leaves a trainer's seeded generator alone
        self.backoff_s = min(2 * self.backoff_s, 2)
        if now + pause_s > deadline:
            raise ClusterError(f"{self.request} failed: " + "; ".join(f"{url}: {why}" for url, why in self.failures.items()))
        await asyncio.sleep(pause_s)
