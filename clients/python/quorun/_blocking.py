"""The synchronous client, which runs the calls of the asynchronous one."""

import functools
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Iterator, Mapping, Sequence
from concurrent import futures
from contextlib import closing
from pathlib import Path
from typing import Any, Concatenate, ParamSpec, TypeVar

from typing_extensions import Self, Unpack

from ._attachment import AsyncAttachment
from ._batch import CONCURRENCY, Batch
from ._builds import follow_build
from ._client import RETRY_S, TIMEOUT_S, AsyncClient, AsyncSession
from ._loop import block, start
from .options import EnvironmentOptions, JobFilter, SessionOptions, Submission, SubmissionFilter
from .results import AttachmentEvent, Build, Event, Job, ListedJob, LogEntry, SubmissionRecord

P = ParamSpec("P")
T = TypeVar("T")


def _blocking(method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]) -> Callable[Concatenate[Any, P], T]:
    @functools.wraps(method)
    def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return block(method(self._async, *args, **kwargs))

    return call


def _iterate(items: AsyncIterator[T]) -> Iterator[T]:
    async def step() -> T | None:
        return await anext(items, None)

    while (item := block(step())) is not None:
        yield item


class Client:
    """Client whose calls block. Threads and processes can share it, and it needs no closing.

    It has the arguments of `AsyncClient`.
    """

    def __init__(
        self,
        urls: str | Sequence[str] | None = None,
        *,
        token: str | None = None,
        ca_file: str | None = None,
        timeout_s: float = TIMEOUT_S,
        retry_s: float = RETRY_S,
    ) -> None:
        self._async = AsyncClient(urls, token=token, ca_file=ca_file, timeout_s=timeout_s, retry_s=retry_s)

    request = _blocking(AsyncClient.request)
    run = _blocking(AsyncClient.run)
    submit = _blocking(AsyncClient.submit)
    job = _blocking(AsyncClient.job)
    wait = _blocking(AsyncClient.wait)
    cancel = _blocking(AsyncClient.cancel)
    score = _blocking(AsyncClient.score)
    upload = _blocking(AsyncClient.upload)
    upload_many = _blocking(AsyncClient.upload_many)
    download = _blocking(AsyncClient.download)
    delete_file = _blocking(AsyncClient.delete_file)
    put_problem = _blocking(AsyncClient.put_problem)
    edit_problem = _blocking(AsyncClient.edit_problem)
    problem = _blocking(AsyncClient.problem)
    delete_problem = _blocking(AsyncClient.delete_problem)
    starters = _blocking(AsyncClient.starters)
    environments = _blocking(AsyncClient.environments)
    environment = _blocking(AsyncClient.environment)
    environment_build = _blocking(AsyncClient.environment_build)
    delete_environment = _blocking(AsyncClient.delete_environment)
    languages = _blocking(AsyncClient.languages)
    files = _blocking(AsyncClient.files)
    problems = _blocking(AsyncClient.problems)
    results = _blocking(AsyncClient.results)
    submission = _blocking(AsyncClient.submission)
    delete_submission = _blocking(AsyncClient.delete_submission)
    sessions = _blocking(AsyncClient.sessions)
    create_token = _blocking(AsyncClient.create_token)
    tokens = _blocking(AsyncClient.tokens)
    token = _blocking(AsyncClient.token)
    rotate_token = _blocking(AsyncClient.rotate_token)
    revoke_token = _blocking(AsyncClient.revoke_token)
    create_temporary_token = _blocking(AsyncClient.create_temporary_token)
    delete_end_user = _blocking(AsyncClient.delete_end_user)
    usage = _blocking(AsyncClient.usage)

    def stream(self, job_id: str) -> Iterator[Event]:
        """Yields the events of a job while it runs. The last one is the finished `Job`."""
        return _iterate(self._async.stream(job_id))

    def attach(self, job_id: str) -> "Attachment":
        """Connects to the input and output of a job that was submitted with `interactive`."""
        return Attachment(block(self._async.attach(job_id)))

    def jobs(self, **filters: Unpack[JobFilter]) -> Iterator[ListedJob]:
        """Yields jobs, newest first, and fetches further pages as they are needed."""
        return _iterate(self._async.jobs(**filters))

    def submissions(self, **filters: Unpack[SubmissionFilter]) -> Iterator[SubmissionRecord]:
        """Yields the records of submissions, newest first. They outlive their jobs."""
        return _iterate(self._async.submissions(**filters))

    def as_completed(
        self, submissions: Iterable[Submission], *, concurrency: int = CONCURRENCY, progress: bool = False
    ) -> Iterator[tuple[int, Job]]:
        """Runs `concurrency` jobs at a time, and yields each with its position when it finishes."""
        # The caller's thread reads the submissions, because a generator of them may call this client.
        with closing(Batch(lambda job: start(self._async.run(**job)), submissions, concurrency, progress)) as batch:
            while running := batch.fill():
                yield from map(batch.take, futures.wait(running, return_when=futures.FIRST_COMPLETED).done)

    def run_many(self, submissions: Iterable[Submission], *, concurrency: int = CONCURRENCY, progress: bool = False) -> list[Job]:
        """Runs `concurrency` jobs at a time, and returns all in the order of the submissions."""
        return [job for _, job in sorted(self.as_completed(submissions, concurrency=concurrency, progress=progress))]

    def build_environment(
        self,
        name: str,
        folder: str | Path | None = None,
        *,
        on_log: Callable[[LogEntry], object] | None = None,
        **options: Unpack[EnvironmentOptions],
    ) -> Build:
        """Builds `NAME` or `NAME:TAG`, and returns the build when it is ready.

        `folder` has the files to copy, and by default the Dockerfile. `on_log` gets each new entry of
        the log.
        """
        progress = follow_build(self._async._transport, name, folder, options, on_log is not None)

        async def step() -> LogEntry | Build:
            return await anext(progress)

        # The caller's thread calls `on_log`, because that may call this client.
        while isinstance(item := block(step()), LogEntry):
            if on_log:
                on_log(item)
        return item

    def session(self, **options: Unpack[SessionOptions]) -> "Session":
        """Creates a session."""
        return Session(self, block(self._async.session(**options)).id)


class Attachment:
    """Input and output of an interactive job. A loop over its events can be left and continued."""

    def __init__(self, attachment: AsyncAttachment) -> None:
        self.id = attachment.id
        self._async = attachment

    write = _blocking(AsyncAttachment.write)
    close_stdin = _blocking(AsyncAttachment.close_stdin)
    resize = _blocking(AsyncAttachment.resize)
    signal = _blocking(AsyncAttachment.signal)
    close = _blocking(AsyncAttachment.close)

    def __iter__(self) -> Iterator[AttachmentEvent]:
        return _iterate(self._async)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Session:
    """Files and variables that last from run to run. The end of `with` deletes them."""

    def __init__(self, client: Client, session_id: str) -> None:
        self.id = session_id
        self._client = client
        self._async = AsyncSession(client._async, session_id)

    run = _blocking(AsyncSession.run)
    command = _blocking(AsyncSession.command)
    files = _blocking(AsyncSession.files)
    read = _blocking(AsyncSession.read)
    write = _blocking(AsyncSession.write)
    read_files = _blocking(AsyncSession.read_files)
    write_files = _blocking(AsyncSession.write_files)
    entries = _blocking(AsyncSession.entries)
    remove = _blocking(AsyncSession.remove)
    output = _blocking(AsyncSession.output)
    processes = _blocking(AsyncSession.processes)
    kill = _blocking(AsyncSession.kill)
    info = _blocking(AsyncSession.info)
    update = _blocking(AsyncSession.update)
    diff = _blocking(AsyncSession.diff)
    rewind = _blocking(AsyncSession.rewind)
    delete = _blocking(AsyncSession.delete)

    def fork(self, run: int | None = None, *, links: Mapping[str, str] | None = None) -> "Session":
        """Returns a new session with the state after a run, by default the last one. It has no links but `links`."""
        return Session(self._client, block(self._async.fork(run, links=links)).id)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.delete()
