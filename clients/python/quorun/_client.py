"""The calls of the API. `_blocking` derives the synchronous client from them."""

import asyncio
import inspect
import json
import time
from collections.abc import AsyncGenerator, Callable, Iterable, Mapping, Sequence
from contextlib import aclosing, closing
from pathlib import Path
from typing import Any, Literal

from typing_extensions import Self, Unpack

from ._archives import AMBIGUOUS, groups, pack, read, unpack
from ._attachment import AsyncAttachment
from ._batch import CONCURRENCY, Batch
from ._builds import build_path, follow_build
from ._events import follow
from ._lists import items_of, list_all
from ._scores import request_scores, row_bytes
from ._transport import WAIT_S, Transport, query_of, segment
from .errors import JobError, RequestError, require_verdict
from .options import (
    EnvironmentOptions,
    FileFilter,
    JobFilter,
    JobOptions,
    ProblemFilter,
    ProblemOptions,
    ResultFilter,
    RotationOptions,
    RunOptions,
    ScoreOptions,
    SessionFilter,
    SessionOptions,
    SessionUpdate,
    Signature,
    Submission,
    SubmissionFilter,
    TemporaryTokenOptions,
    TokenFilter,
    TokenOptions,
    UsageFilter,
)
from .results import (
    Build,
    ChangedPath,
    CreatedToken,
    Environment,
    Event,
    Job,
    Language,
    ListedJob,
    LogEntry,
    PathEntry,
    Problem,
    RemovedEndUser,
    Results,
    Run,
    Scores,
    SessionFile,
    SessionInfo,
    SessionProcess,
    Starters,
    StoredFile,
    SubmissionRecord,
    TemporaryToken,
    Token,
    Usage,
)

TIMEOUT_S = 3600
RETRY_S = 60
BATCH_BYTES = 4 << 20
BATCH_FILES = 1000
"""Limits of `POST /v1/files/batch`."""
ARCHIVE_BYTES = 16 << 20
"""Size of an archive that goes into a session."""


class AsyncClient:
    """Client for asyncio. It works in any event loop, and needs no closing.

    `urls`, `token` and `ca_file` default to QUORUN_URL, QUORUN_TOKEN and QUORUN_CA_FILE. `timeout_s`
    limits the wait for a job or for a busy cluster, and `retry_s` the time in which all nodes fail.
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
        self._transport = Transport(urls, token, ca_file, timeout_s, retry_s)
        self._wait_s = min(WAIT_S, timeout_s)

    async def request(self, method: str, path: str, body: object = None) -> Any:
        """Makes any JSON call of the API, with failover. The call must be safe to repeat."""
        return await self._transport.json_of(method, path, body)

    async def run(self, language: str, source: str | None = None, **options: Unpack[JobOptions]) -> Job:
        """Runs a program and returns the finished job. With `tests` or a `problem`, judges it."""
        began = time.monotonic()
        return await self._finish(await self._submit(language, source, options, self._wait_s), began)

    async def submit(self, language: str, source: str | None = None, **options: Unpack[JobOptions]) -> Job:
        """Returns a new job as soon as the cluster has accepted it."""
        return await self._submit(language, source, options, 0)

    async def _submit(self, language: str, source: str | None, options: JobOptions, wait_s: float) -> Job:
        key = options.pop("idempotency_key", None)
        body = {"language": language, "source": source, **options}
        return Job.model_validate(await self._transport.json_of("POST", f"/v1/jobs?wait={wait_s}", body, key))

    async def job(self, job_id: str) -> Job:
        """Returns a job as it is now, whatever its verdict."""
        return Job.model_validate(await self.request("GET", f"/v1/jobs/{segment(job_id)}"))

    async def wait(self, job_id: str) -> Job:
        """Returns a job when it has finished."""
        began = time.monotonic()
        return await self._finish(await self.job(job_id), began)

    async def _finish(self, job: Job, began: float) -> Job:
        timeout_s = self._transport.timeout_s
        while job.state != "finished":
            left_s = began + timeout_s - time.monotonic()
            if left_s <= 0:
                reason = f"; it waits for {job.waiting_for}" if job.waiting_for else ""
                raise JobError(f"job {job.id} is still {job.state} after {timeout_s:g} s{reason}", job)
            job = Job.model_validate(await self.request("GET", f"/v1/jobs/{job.id}?wait={min(WAIT_S, left_s):.3f}"))
        return require_verdict(job)

    async def cancel(self, job_id: str) -> None:
        """Cancels a job, unless it has finished."""
        try:
            await self.request("DELETE", f"/v1/jobs/{segment(job_id)}")
        except RequestError as error:
            if error.type != "already-finished":
                raise

    async def stream(self, job_id: str) -> AsyncGenerator[Event, None]:
        """Yields the events of a job while it runs. The last one is the finished `Job`."""
        async with aclosing(follow(self._transport, job_id)) as events:
            async for event in events:
                yield require_verdict(event) if isinstance(event, Job) else event

    async def attach(self, job_id: str) -> AsyncAttachment:
        """Connects to the input and output of a job that was submitted with `interactive`."""
        return await AsyncAttachment(self._transport, job_id)._open()

    def jobs(self, **filters: Unpack[JobFilter]) -> AsyncGenerator[ListedJob, None]:
        """Yields jobs, newest first, and fetches further pages as they are needed."""
        return items_of(self._transport, "jobs", ListedJob, filters, filters.get("limit"))

    async def languages(self) -> list[Language]:
        return await list_all(self._transport, "languages", Language, {})

    async def as_completed(
        self, submissions: Iterable[Submission], *, concurrency: int = CONCURRENCY, progress: bool = False
    ) -> AsyncGenerator[tuple[int, Job], None]:
        """Runs `concurrency` jobs at a time, and yields each with its position when it finishes."""
        with closing(Batch(lambda job: asyncio.create_task(self.run(**job)), submissions, concurrency, progress)) as batch:
            while running := batch.fill():
                for done in (await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED))[0]:
                    yield batch.take(done)

    async def run_many(self, submissions: Iterable[Submission], *, concurrency: int = CONCURRENCY, progress: bool = False) -> list[Job]:
        """Runs `concurrency` jobs at a time, and returns all in the order of the submissions."""
        finished = [pair async for pair in self.as_completed(submissions, concurrency=concurrency, progress=progress)]
        return [job for _, job in sorted(finished)]

    async def score(self, row: object, answers: Sequence[str] = (), **options: Unpack[ScoreOptions]) -> Scores:
        """Scores up to 1000 answers against one row of a data set. `rewards.Scorer` does so for whole batches."""
        return await request_scores(self._transport, row_bytes(row), answers, options, None)

    async def upload(self, content: bytes | Path) -> str:
        """Stores a file, and returns the SHA-256 by which jobs name it."""
        if isinstance(content, str):
            raise TypeError(AMBIGUOUS)
        return str(json.loads(await self._transport.bytes_of("POST", "/v1/files", content))["sha256"])

    async def upload_many(self, contents: Iterable[bytes | Path]) -> list[str]:
        """Stores files with few requests, and returns the SHA-256 of each."""
        hashes = []
        for group in groups((("file", read(content)) for content in contents), BATCH_BYTES, BATCH_FILES):
            if len(group) == 1:
                hashes.append(await self.upload(group[0][1]))
            else:
                stored = await self._transport.bytes_of("POST", "/v1/files/batch", await asyncio.to_thread(pack, group))
                hashes += [file["sha256"] for file in json.loads(stored)["files"]]
        return hashes

    async def download(self, sha256: str) -> bytes:
        """Returns the content of a stored file."""
        return await self._transport.bytes_of("GET", f"/v1/files/{segment(sha256)}")

    async def files(self, **filters: Unpack[FileFilter]) -> list[StoredFile]:
        return await list_all(self._transport, "files", StoredFile, filters)

    async def delete_file(self, sha256: str) -> None:
        await self.request("DELETE", f"/v1/files/{segment(sha256)}")

    async def put_problem(
        self, name: str, *, if_match: str | None = None, if_none_match: Literal["*"] | None = None, **options: Unpack[ProblemOptions]
    ) -> Problem:
        """Stores test cases, so that jobs only name them with `problem`. An existing problem is replaced whole.

        `if_match` is the `etag` that the problem must have. With `if_none_match="*"`, it must not exist.
        """
        path = f"/v1/problems/{segment(name)}"
        return Problem.model_validate(await self._transport.json_if("PUT", path, options, if_match, if_none_match))

    async def edit_problem(self, /, name: str, *, if_match: str | None = None, **changes: Any) -> Problem:
        """Changes the given fields of `put_problem`, and keeps the rest. None removes a field, and dicts are merged."""
        return Problem.model_validate(await self._transport.json_if("PATCH", f"/v1/problems/{segment(name)}", changes, if_match))

    async def problem(self, name: str, *, include: Literal["content", "export"] | None = None, owner: str | None = None) -> Problem:
        """Returns a problem. Its `content` has the statement and the cases that the token may see."""
        query = query_of({"include": include, "owner": owner})
        return Problem.model_validate(await self.request("GET", f"/v1/problems/{segment(name)}?{query}"))

    async def problems(self, **filters: Unpack[ProblemFilter]) -> list[Problem]:
        return await list_all(self._transport, "problems", Problem, {**filters, "limit": 500})

    async def results(self, *, limit: int | None = None, cursor: str | None = None, **filters: Unpack[ResultFilter]) -> Results:
        """Returns the best submission of each owner and end user to each problem: all rows, or a page of `limit`."""
        query = query_of({**filters, "limit": limit, "cursor": cursor})
        return Results.model_validate(await self.request("GET", f"/v1/results?{query}"))

    def submissions(self, **filters: Unpack[SubmissionFilter]) -> AsyncGenerator[SubmissionRecord, None]:
        """Yields the records of submissions, newest first. They outlive their jobs."""
        return items_of(self._transport, "submissions", SubmissionRecord, filters, filters.get("limit"))

    async def submission(self, submission_id: str) -> SubmissionRecord:
        """Returns a submission with its program and its first failed case."""
        return SubmissionRecord.model_validate(await self.request("GET", f"/v1/submissions/{segment(submission_id)}"))

    async def delete_submission(self, submission_id: str) -> None:
        """Removes a submission with its program, its score and its jobs."""
        await self.request("DELETE", f"/v1/submissions/{segment(submission_id)}")

    async def delete_problem(self, name: str, *, if_match: str | None = None) -> None:
        """Removes a problem with all submissions to it."""
        await self._transport.json_if("DELETE", f"/v1/problems/{segment(name)}", None, if_match)

    async def starters(self, signature: Signature, *, result_argument: int | None = None) -> Starters:
        """Returns the code with which a learner begins, in each language."""
        body = {"signature": signature, "result_argument": result_argument}
        return Starters.model_validate(await self.request("POST", "/v1/starters", body))

    async def build_environment(
        self,
        name: str,
        folder: str | Path | None = None,
        *,
        on_log: Callable[[LogEntry], object] | None = None,
        **options: Unpack[EnvironmentOptions],
    ) -> Build:
        """Builds `NAME` or `NAME:TAG`, and returns the build when it is ready.

        `folder` has the files to copy, and by default the Dockerfile. `on_log` gets each new entry of
        the log, and may be asynchronous.
        """
        async with aclosing(follow_build(self._transport, name, folder, options, on_log is not None)) as progress:
            while isinstance(item := await anext(progress), LogEntry):
                if on_log and inspect.isawaitable(called := on_log(item)):
                    await called
            return item

    async def environments(self) -> list[Environment]:
        return await list_all(self._transport, "environments", Environment, {})

    async def environment(self, name: str) -> Environment:
        return Environment.model_validate(await self.request("GET", f"/v1/environments/{segment(name)}"))

    async def environment_build(self, name: str, build_id: str) -> Build:
        """Returns a build with its log as it is now, whatever its state."""
        return Build.model_validate(await self.request("GET", build_path(name, build_id)))

    async def delete_environment(self, name: str) -> None:
        """Removes `NAME` and cancels its builds, or removes only `NAME:TAG`."""
        await self.request("DELETE", f"/v1/environments/{segment(name)}")

    async def session(self, **options: Unpack[SessionOptions]) -> "AsyncSession":
        """Creates a session."""
        return AsyncSession(self, (await self.request("POST", "/v1/sessions", options))["id"])

    async def sessions(self, **filters: Unpack[SessionFilter]) -> list[SessionInfo]:
        return await list_all(self._transport, "sessions", SessionInfo, filters)

    async def create_token(self, **options: Unpack[TokenOptions]) -> CreatedToken:
        """Creates an API token. It takes an admin."""
        return CreatedToken.model_validate(await self.request("POST", "/v1/tokens", options))

    async def tokens(self, **filters: Unpack[TokenFilter]) -> list[Token]:
        return await list_all(self._transport, "tokens", Token, filters)

    async def token(self, token_id: str) -> Token:
        return Token.model_validate(await self.request("GET", f"/v1/tokens/{segment(token_id)}"))

    async def rotate_token(self, token_id: str, **options: Unpack[RotationOptions]) -> CreatedToken:
        """Replaces a token by a new one with the same rights."""
        return CreatedToken.model_validate(await self.request("POST", f"/v1/tokens/{segment(token_id)}/rotate", options))

    async def revoke_token(self, token_id: str) -> None:
        """Ends a token, and the temporary tokens that it has created."""
        await self.request("DELETE", f"/v1/tokens/{segment(token_id)}")

    async def create_temporary_token(self, **options: Unpack[TemporaryTokenOptions]) -> TemporaryToken:
        """Creates a short-lived token for the browser of one end user."""
        return TemporaryToken.model_validate(await self.request("POST", "/v1/tokens/temporary", options))

    async def delete_end_user(self, name: str, *, owner: str | None = None) -> RemovedEndUser:
        """Removes the jobs, grades and sessions of an end user. An admin can name its `owner`."""
        return RemovedEndUser.model_validate(await self.request("DELETE", f"/v1/end-users/{segment(name)}?{query_of({'owner': owner})}"))

    async def usage(self, **filters: Unpack[UsageFilter]) -> list[Usage]:
        """Returns jobs, CPU time and session time by owner, end user and day."""
        return await list_all(self._transport, "usage", Usage, filters)


class AsyncSession:
    """Files and variables that last from run to run. The end of `async with` deletes them."""

    def __init__(self, client: AsyncClient, session_id: str) -> None:
        self.id = session_id
        self._client = client
        self._path = f"/v1/sessions/{segment(session_id)}"

    async def run(self, code: str, **options: Unpack[RunOptions]) -> Run:
        """Runs code in the session's interpreter."""
        return await self._run({"code": code, **options})

    async def command(self, command: str, **options: Unpack[RunOptions]) -> Run:
        """Runs a command in a new Bash. With `background`, returns as soon as it has started."""
        return await self._run({"command": command, **options})

    async def _run(self, body: dict[str, object]) -> Run:
        if body.get("background"):
            started = Run.model_validate(await self._client.request("POST", f"{self._path}/runs", body))
            require_verdict(started)
            return started
        began = time.monotonic()
        run = Run.model_validate(await self._client.request("POST", f"{self._path}/runs?wait={self._client._wait_s}", body))
        await self._client._finish(run, began)
        return run if run.state == "finished" else Run.model_validate(await self._client.request("GET", f"{self._path}/runs/{run.run}"))

    async def files(self) -> list[SessionFile]:
        return [SessionFile.model_validate(file) for file in (await self._client.request("GET", f"{self._path}/files"))["files"]]

    def _file(self, path: str, **query: object) -> str:
        """Returns the address of a path. A relative one is below the home directory."""
        place = "root" if path == "/" else f"root/{segment(path[1:])}" if path.startswith("/") else f"files/{segment(path)}"
        return f"{self._path}/{place}?{query_of(query)}"

    async def entries(self, path: str = "/home/user", *, depth: int = 1, user: str | None = None) -> list[PathEntry]:
        """Describes what is in a directory, or with depth 0 the path itself."""
        listed = await self._client.request("GET", self._file(path, depth=depth, user=user))
        return [PathEntry.model_validate(entry) for entry in listed["entries"]]

    async def read(self, path: str, *, user: str | None = None, max_bytes: int | None = None) -> bytes:
        """Returns the content of a file, or only its first `max_bytes`."""
        return (await self._client._transport.exchange("GET", self._file(path, user=user), None, {}, max_bytes=max_bytes))[1]

    async def write(self, path: str, content: str | bytes, *, mode: str | None = None, user: str | None = None) -> None:
        """Writes a file. `mode` has octal digits, such as "755"."""
        data = content.encode() if isinstance(content, str) else content
        await self._client._transport.bytes_of("PUT", self._file(path, mode=mode, user=user), data)

    async def read_files(self, directory: str = "/home/user", *, user: str | None = None) -> dict[str, bytes]:
        """Returns the regular files at any depth in a directory, by their paths from it."""
        packed = await self._client._transport.bytes_of("GET", self._file(directory, type="archive", user=user))
        return await asyncio.to_thread(unpack, packed)

    async def write_files(
        self, files: Mapping[str, str | bytes], directory: str = "/home/user", *, mode: str = "644", user: str | None = None
    ) -> None:
        """Writes files by their paths from a directory, with one run for each 16 MiB. All get `mode`."""
        encoded = ((path, content.encode() if isinstance(content, str) else content) for path, content in files.items())
        for group in groups(encoded, ARCHIVE_BYTES):
            await self._unpack(await asyncio.to_thread(pack, group, int(mode, 8)), directory, user)

    async def _unpack(self, archive: bytes | Path, directory: str, user: str | None) -> None:
        # The root itself has no address for an upload.
        address = self._file("/./." if directory == "/" else directory, type="archive", user=user)
        await self._client._transport.bytes_of("PUT", address, archive)

    async def remove(self, path: str, *, user: str | None = None) -> None:
        """Removes a file, or a directory with all that is in it."""
        await self._client.request("DELETE", self._file(path, user=user))

    async def output(self, run: int, stream: Literal["stdout", "stderr"] = "stdout") -> bytes:
        """Returns all output that is kept of a run."""
        return await self._client._transport.bytes_of("GET", f"{self._path}/runs/{run}/{stream}")

    async def processes(self) -> list[SessionProcess]:
        listed = await self._client.request("GET", f"{self._path}/processes")
        return [SessionProcess.model_validate(process) for process in listed["processes"]]

    async def kill(self, pid: int, signal: str = "KILL") -> None:
        """Sends a signal to a process and its children."""
        await self._client.request("DELETE", f"{self._path}/processes/{pid}?{query_of({'signal': signal})}")

    async def info(self) -> SessionInfo:
        return SessionInfo.model_validate(await self._client.request("GET", self._path))

    async def update(self, **settings: Unpack[SessionUpdate]) -> SessionInfo:
        return SessionInfo.model_validate(await self._client.request("PATCH", self._path, settings))

    async def diff(self, from_run: int | None = None, to_run: int | None = None) -> list[ChangedPath]:
        """Returns the paths that differ between two runs, by default the last two."""
        found = await self._client.request("GET", f"{self._path}/diff?{query_of({'from': from_run, 'to': to_run})}")
        return [ChangedPath.model_validate(path) for path in found["changes"]]

    async def fork(self, run: int | None = None, *, links: Mapping[str, str] | None = None) -> "AsyncSession":
        """Returns a new session with the state after a run, by default the last one. It has no links but `links`."""
        body = {"run": run, "links": links} if links else {"run": run}
        return AsyncSession(self._client, (await self._client.request("POST", f"{self._path}/fork", body))["id"])

    async def rewind(self, run: int) -> None:
        """Takes files and variables back to their state after a run."""
        await self._client.request("POST", f"{self._path}/rewind", {"to": run})

    async def delete(self) -> None:
        await self._client.request("DELETE", self._path)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.delete()
