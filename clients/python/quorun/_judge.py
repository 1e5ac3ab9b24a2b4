"""Sends the jobs of a program, and says how it has done."""

import json
from collections.abc import Iterator
from dataclasses import replace

from ._client import AsyncClient
from ._datasets import Fields, Tests, program
from ._syntax import facts
from .errors import JobError, RequestError
from .markdown import family
from .results import Job, Reward

# These keep a job within the default limits of a cluster.
_MAX_CASES = 100
_MAX_JOB_BYTES = 3 * 2**20
_MAX_JOB_WALL_MS = 3_000_000
_MAX_INLINE_BYTES = 2**20
_MAX_ANSWER_BYTES = 500_000

_TRIES = 3
"""Number of times that a job is sent if the cluster fails to judge it, for example because its node is overloaded."""
_STORED_AS = {"stdin": "stdin", "arguments": "stdin", "assertion": "stdin", "expected": "expected", "returns": "expected"}


class Judge:
    """Judges programs. If the tests fail, a reward has the score 0 and an `error`, and the trial of the row decides which one stays."""

    def __init__(self, client: AsyncClient) -> None:
        self._client = client
        self._source_names: dict[str, str] = {}

    async def reward(self, programs: list[str], row: Tests, binary: bool) -> Reward:
        """Returns the best reward of the programs that an answer can stand for. Among equals, that is the first."""
        rewards = []
        for code, form, fields in _attempts(programs, row):
            source = form.source(code).encode(errors="replace")  # a lone surrogate would make the request invalid
            if len(source) > _MAX_ANSWER_BYTES:
                rewards.append(Reward(0.0, "too_long"))
            elif reason := form.lacks_crate(source.decode()):
                rewards.append(Reward(0.0, "compile_error", reason))
            else:
                rewards.append(await self._read_as(await self._with_program(fields, source.decode(), form.start), binary))
            if rewards[-1].score == 1:
                break

        best = max(rewards, key=lambda reward: reward.score or 0, default=Reward(0.0, "no_program"))
        return replace(best, plain_assertions=bool(row.readings[0].get("plain_assertions")))

    async def _with_program(self, fields: Fields, source: str, start: str) -> Fields:
        language = fields["language"]
        if start:
            files = {"main.py": f"{program('start_answer')}\n{start}\n", "answer.py": source}
        elif fields.get("files"):
            if language not in self._source_names:
                for known in (await self._client.request("GET", "/v1/languages"))["languages"]:
                    self._source_names |= dict.fromkeys([known["name"], *known["aliases"]], known["source"])
            if language not in self._source_names:
                raise ValueError(f"the cluster has no language {language}")
            files = {self._source_names[language]: source}
        else:
            return {name: value for name, value in fields.items() if name != "files"} | {"source": source}
        own = [{"name": name, "content": content} for name, content in files.items()]
        return fields | {"files": [*own, *fields.get("files", [])], "entrypoint": own[0]["name"]}

    async def _read_as(self, fields: Fields, binary: bool) -> Reward:
        if "tests" in fields:
            has_assertions = any("assertion" in case for case in fields["tests"])
            most = 1 if has_assertions and facts(family(fields["language"])).get("joins_assertion") else _MAX_CASES
            # With a setup, an assertion can be a stored file.
            fields = ({"setup": ""} if has_assertions else {}) | fields | {"tests": [await self._store_large(c) for c in fields["tests"]]}
            parts = list(_split(fields, most))
        else:
            parts = [(1, fields)]
        earned = 0.0
        deciding: Reward | None = None
        for weight, part in parts:
            reward = await self._run({"stop_on_failure": True, **part} if binary and "tests" in part else part)
            if reward.error or (binary and reward.score != 1):
                return replace(reward, score=0.0)
            earned += weight * (reward.score or 0)
            deciding = reward if deciding is None or deciding.reason == "accepted" else deciding
        return replace(deciding or reward, score=earned / sum(weight for weight, _ in parts))

    async def _run(self, fields: Fields) -> Reward:
        try:
            job = await self._judged(fields)
        except JobError as error:
            if error.job.verdict is None:
                raise
            job = error.job
            fault = JobError(f"job {job.id} has the verdict {job.verdict}: {_message(job)}", job)
            if job.verdict != "internal_error" or job.cause is None or job.cause.party == "cluster":
                raise fault from None
            return Reward(0.0, "wrong_answer", _message(job), job.id, fault)
        except RequestError as error:
            if error.field == "source":
                return Reward(0.0, "too_long" if error.status == 413 else "no_program", error.args[0])
            if error.status == 413:
                return Reward(0.0, "too_long", error.args[0], error=error)
            raise
        if job.score is None or job.verdict is None:
            raise JobError(f"job {job.id} has no score", job)
        return Reward(job.score, job.verdict, _message(job), job.id)

    async def _judged(self, fields: Fields) -> Job:
        for _ in range(_TRIES - 1):
            try:
                return await self._client.run(**fields)
            except JobError as error:
                if error.job.cause is None or error.job.cause.party != "cluster":
                    raise
        return await self._client.run(**fields)

    async def _store_large(self, case: Fields) -> Fields:
        case = dict(case)
        for name, stored in _STORED_AS.items():
            if name in case:
                content = (json.dumps(case[name], allow_nan=False) if name in ("arguments", "returns") else str(case[name])).encode()
                if len(content) > _MAX_INLINE_BYTES:
                    del case[name]
                    case[f"{stored}_sha256"] = await self._client.upload(content)
        return case


def _attempts(programs: list[str], row: Tests) -> Iterator[tuple[str, Tests, Fields]]:
    """Yields each program that is not empty with each way to read the tests."""
    for code in programs:
        if code.strip("\ufeff \t\r\n"):
            for form in filter(None, [row, row.with_lists]):
                for fields in form.readings:
                    yield code, form, fields


def _message(job: Job) -> str | None:
    """Returns the message of the case that has decided a job, which has more details than the job's."""
    return next((case.message for case in job.tests if case.verdict == job.verdict and case.message), job.message)


def _split(fields: Fields, most: int) -> Iterator[tuple[int, Fields]]:
    """Divides equal and independent cases among jobs. Yields each job with its weight."""
    if fields.get("groups") or fields.get("stop_on_failure") or any("weight" in case for case in fields["tests"]):
        yield 1, fields
        return
    most = min(most, _MAX_JOB_WALL_MS // (fields["limits"].get("wall_ms") or 1))
    part: list[Fields] = []
    used = 0
    for case in fields["tests"]:
        size = len(json.dumps(case))
        if part and (len(part) >= most or used + size > _MAX_JOB_BYTES):
            yield len(part), fields | {"tests": part}
            part = []
            used = 0
        part.append(case)
        used += size
    yield len(part), fields | {"tests": part}
