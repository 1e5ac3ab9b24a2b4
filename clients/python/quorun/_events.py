"""The server-sent events of a job, continued at another node when the stream breaks."""

import time
from collections.abc import AsyncGenerator

import aiohttp

from ._transport import BROKEN, Retries, Transport, segment
from .errors import ClusterError
from .results import CaseEnded, Event, Job, Output, Replaced, StateChanged

EVENTS: dict[str, type[Event]] = {"state": StateChanged, "output": Output, "test": CaseEnded, "replaced": Replaced, "finished": Job}


async def _parse(response: aiohttp.ClientResponse) -> AsyncGenerator[dict[str, str], None]:
    """Yields the fields of each event. aiohttp's own `readline` rejects lines as long as a job."""
    rest = b""
    async for chunk in response.content.iter_any():
        *blocks, rest = (rest + chunk).split(b"\n\n")
        for block in blocks:
            lines = (line.partition(":") for line in block.decode().split("\n"))
            yield {name: value.removeprefix(" ") for name, _, value in lines}


async def follow(transport: Transport, job_id: str) -> AsyncGenerator[Event, None]:
    path = f"/v1/jobs/{segment(job_id)}/events"
    retries = Retries(transport, f"GET {path}")
    headers: dict[str, str] = {}
    while True:
        node, failure = transport.next_node(), "the stream has ended before the job"
        try:
            async with await transport.send("GET", node + path, headers) as response:
                if response.status != 200:
                    await retries.after_answer(node, response)
                    continue
                async for fields in _parse(response):
                    name = fields.get("event", "")
                    if name == "error":
                        failure = fields["data"]
                        break
                    retries.reset()
                    if "id" in fields:
                        headers["Last-Event-ID"] = fields["id"]
                    if name in EVENTS:
                        yield EVENTS[name].model_validate_json(fields["data"])
                    if name == "finished":
                        return
                    if time.monotonic() > retries.deadline:
                        raise ClusterError(f"job {job_id} has not finished within {transport.timeout_s:g} s")
        except BROKEN as error:
            failure = f"{type(error).__name__}: {error}"
        await retries.after(node, failure)
