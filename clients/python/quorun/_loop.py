"""An event loop in a thread of its own, so that blocking calls also work within a notebook's loop."""

import asyncio
import atexit
import os
import threading
from collections.abc import Coroutine
from concurrent.futures import Future
from typing import Any, TypeVar

T = TypeVar("T")

_loops: dict[int, asyncio.AbstractEventLoop] = {}
"""Loops by process id, because a forked process inherits no threads."""


def start(call: Coroutine[Any, Any, T]) -> Future[T]:
    pid = os.getpid()
    if pid not in _loops:
        loop = asyncio.new_event_loop()
        # A lock could be held by another thread at the time of a fork.
        if _loops.setdefault(pid, loop) is loop:
            threading.Thread(target=loop.run_forever, name="quorun", daemon=True).start()
        else:
            loop.close()
    return asyncio.run_coroutine_threadsafe(call, _loops[pid])


def block(call: Coroutine[Any, Any, T]) -> T:
    future = start(call)
    try:
        return future.result()
    finally:
        future.cancel()  # after Ctrl-C


@atexit.register
def _close_connections() -> None:
    if loop := _loops.get(os.getpid()):
        start(loop.shutdown_asyncgens()).result(timeout=5)
