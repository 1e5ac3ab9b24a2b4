"""The bookkeeping of a batch, for the futures of threads and those of asyncio alike."""

import asyncio
import concurrent.futures
from collections.abc import Callable, Iterable, Sized
from itertools import islice
from typing import Generic, TypeVar

from tqdm import tqdm

from .errors import QuorunError
from .options import Submission
from .results import Job

CONCURRENCY = 64
F = TypeVar("F", bound=asyncio.Future[Job] | concurrent.futures.Future[Job])


class Batch(Generic[F]):
    def __init__(self, start: Callable[[Submission], F], submissions: Iterable[Submission], concurrency: int, progress: bool) -> None:
        if concurrency < 1:
            raise ValueError(f"concurrency is {concurrency}, but must be at least 1")
        self.start = start
        self.waiting = enumerate(submissions)
        self.concurrency = concurrency
        self.running: dict[F, int] = {}
        self.bar = tqdm(total=len(submissions) if isinstance(submissions, Sized) else None, unit="job") if progress else None

    def fill(self) -> list[F]:
        """Starts as many jobs as there is room for. Returns all that are under way."""
        for index, submission in islice(self.waiting, self.concurrency - len(self.running)):
            self.running[self.start(submission)] = index
        return list(self.running)

    def take(self, done: F) -> tuple[int, Job]:
        index = self.running.pop(done)
        try:
            job = done.result()
        except QuorunError as error:
            error.index = index
            raise
        if self.bar is not None:
            self.bar.update()
        return index, job

    def close(self) -> None:
        for future in self.running:
            future.cancel()
        if self.bar is not None:
            self.bar.close()
