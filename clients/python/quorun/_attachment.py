"""The WebSocket of an interactive job, continued at another node when it breaks."""

import asyncio
import codecs
import json
import time
from base64 import b64encode
from contextlib import suppress
from typing import Literal, get_args

import aiohttp
from typing_extensions import Self

from ._transport import BROKEN, SILENCE_S, Retries, Transport, query_of, segment
from .errors import ClusterError, RequestError, require_verdict
from .results import AttachmentEvent, Job, Output, Reconnected, Replaced, StateChanged

PROTOCOL = "quorun.attach.v1"
STDIN = 0
STREAMS: dict[int, Literal["stdout", "stderr"]] = {1: "stdout", 2: "stderr"}
STATE = 3
SIZE = 4
SIGNAL = 5
CLOSE = 255
MESSAGE_BYTES = 65_536
MAX_SIZE = 1000
CLOSE_S = 2

Signal = Literal["INT", "TERM", "KILL"]


class _Position:
    """How far the output of an attempt has come."""

    def __init__(self, attempt: int) -> None:
        self.attempt = attempt
        self.received = dict.fromkeys(STREAMS.values(), 0)
        self.decoders = {stream: codecs.getincrementaldecoder("utf-8")("replace") for stream in STREAMS.values()}

    def event_id(self) -> str | None:
        return f"{self.attempt}-{self.received['stdout']}-{self.received['stderr']}" if any(self.received.values()) else None

    def advance(self, stream: Literal["stdout", "stderr"], content: bytes) -> Output:
        text = self.decoders[stream].decode(content)
        exact = None if text.encode() == content else b64encode(content).decode()
        output = Output(stream=stream, text=text, base64=exact, attempt=self.attempt, offset=self.received[stream])
        self.received[stream] += len(content)
        return output


class AsyncAttachment:
    """Input and output of an interactive job. A loop over its events can be left and continued.

    A task reads the socket all the time, because the node ends a connection that answers no ping.
    """

    def __init__(self, transport: Transport, job_id: str) -> None:
        self.id = job_id
        self._transport = transport
        self._path = f"/v1/jobs/{segment(job_id)}"
        self._retries = Retries(transport, f"GET {self._path}/attach")
        self._position = _Position(1)
        self._events: asyncio.Queue[AttachmentEvent | None] = asyncio.Queue()
        self._may_send = asyncio.Event()

    async def _open(self) -> Self:
        await self._connect()
        self._reader = asyncio.create_task(self._read_in_time())
        self._reader.add_done_callback(self._wake_callers)
        return self

    def _wake_callers(self, _: object) -> None:
        self._may_send.set()
        self._events.put_nowait(None)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> AttachmentEvent:
        if event := await self._events.get():
            return event
        self._events.put_nowait(None)
        if not self._reader.cancelled():
            self._reader.result()
        raise StopAsyncIteration

    async def write(self, text: str | bytes) -> None:
        """Sends input to the program. It has no effect once the program has ended."""
        content = text.encode() if isinstance(text, str) else text
        for at in range(0, len(content), MESSAGE_BYTES):
            await self._send(STDIN, content[at : at + MESSAGE_BYTES])

    async def close_stdin(self) -> None:
        """Ends the program's input."""
        await self._send(CLOSE, bytes([STDIN]))

    async def resize(self, rows: int, columns: int) -> None:
        """Changes the size of the job's terminal."""
        if not all(isinstance(size, int) and 1 <= size <= MAX_SIZE for size in (rows, columns)):
            raise ValueError(f"rows and columns must be whole numbers from 1 to {MAX_SIZE}")
        await self._send(SIZE, json.dumps({"rows": rows, "columns": columns}).encode())

    async def signal(self, signal: Signal) -> None:
        """Sends a signal to the program's process group."""
        if signal not in get_args(Signal):
            raise ValueError(f"the signal must be one of {', '.join(get_args(Signal))}")
        await self._send(SIGNAL, json.dumps({"signal": signal}).encode())

    async def close(self) -> None:
        """Disconnects, and ends the events. It does not cancel the job."""
        self._reader.cancel()
        await asyncio.gather(self._reader, return_exceptions=True)
        await self._disconnect()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def _send(self, channel: int, content: bytes) -> None:
        await self._may_send.wait()
        if not self._reader.done():
            # The reader reports a broken connection, as `Reconnected` or as an error.
            with suppress(*BROKEN):
                await asyncio.wait_for(self._socket.send_bytes(bytes([channel]) + content), self._retries.deadline - time.monotonic())

    async def _connect(self) -> None:
        path = f"{self._path}/attach?{query_of({'last_event_id': self._position.event_id()})}"
        while True:
            self._node = self._transport.next_node()
            try:
                self._socket = await self._transport.open_socket(self._node + path, PROTOCOL)
            except aiohttp.WSServerHandshakeError as error:
                await self._raise_if_refused(error.status)
                await self._retries.after(self._node, f"HTTP {error.status}", busy=error.status == 429)
            except BROKEN as error:
                await self._retries.after(self._node, f"{type(error).__name__}: {error}")
            else:
                self._may_send.set()
                return

    async def _raise_if_refused(self, status: int) -> None:
        """aiohttp drops the body of a refusal. A plain request shows what is wrong with the token or the job."""
        if status >= 500 or status in (408, 429):
            return
        if status == 409:
            raise RequestError(f'HTTP 409: job {self.id} was submitted without "interactive": true', status, {"type": "not-interactive"})
        await self._transport.json_of("GET", self._path)
        raise RequestError(f"HTTP {status}: {self._node} has refused the WebSocket of job {self.id}", status, {})

    async def _disconnect(self) -> None:
        with suppress(*BROKEN):
            await asyncio.wait_for(self._socket.close(), CLOSE_S)

    async def _read_in_time(self) -> None:
        try:
            await asyncio.wait_for(self._read(), self._transport.timeout_s)
        except asyncio.TimeoutError:
            raise ClusterError(f"job {self.id} has not finished within {self._transport.timeout_s:g} s") from None
        finally:
            await self._disconnect()

    async def _read(self) -> None:
        while True:
            message = await self._receive()
            channel = message[0]
            if channel in STREAMS:
                self._events.put_nowait(self._position.advance(STREAMS[channel], message[1:]))
            elif channel == STATE:
                event = await self._state_of(message[1:])
                self._events.put_nowait(event)
                if isinstance(event, Job):
                    return

    async def _receive(self) -> bytes:
        """Returns the next message, from a new connection if this one is broken."""
        while True:
            try:
                message = await self._socket.receive(SILENCE_S)
                if message.type == aiohttp.WSMsgType.BINARY and message.data:
                    self._retries.reset()
                    return bytes(message.data)
                reason = message.extra or "the connection has ended before the job"
            except BROKEN as error:
                reason = f"{type(error).__name__}: {error}"

            self._may_send.clear()
            await self._disconnect()
            await self._retries.after(self._node, reason)
            await self._connect()
            self._events.put_nowait(Reconnected(reason=reason))

    async def _state_of(self, content: bytes) -> AttachmentEvent:
        change = json.loads(content)
        if change["state"] == "finished":
            # The job in the message lacks its output.
            return require_verdict(Job.model_validate(await self._transport.json_of("GET", self._path)))
        if change["state"] == "replaced":
            self._position = _Position(change["by"])
            return Replaced.model_validate(change)
        if change["state"] == "running":
            self._position.attempt = change["attempt"]
        return StateChanged.model_validate(change)
