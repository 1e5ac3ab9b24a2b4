"""Rewards for a model's answers. A reward is about the answer: a failure of the cluster raises, and a bad row has no score."""

import asyncio
import hashlib
import json
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, TypeVar

from typing_extensions import Unpack

from ._batch import CONCURRENCY
from ._client import RETRY_S, TIMEOUT_S, AsyncClient
from ._datasets import Fields, Tests, plain, program, read
from ._loop import block
from ._transport import log
from .errors import JobError, QuorunError, RequestError, RowError
from .markdown import extract_code, family
from .options import JobOptions
from .results import Job

__all__ = ["REASONS", "Reward", "Scorer", "extract_code"]

REASONS = (
    *("accepted", "wrong_answer", "compile_error", "runtime_error", "time_limit", "memory_limit", "output_limit"),
    *("no_program", "too_long", "bad_row"),
)

# These keep a job within the default limits of a cluster.
_MAX_CASES = 100
_MAX_JOB_BYTES = 3 * 2**20
_MAX_JOB_WALL_MS = 3_000_000
_MAX_INLINE_BYTES = 2**20
_MAX_ANSWER_BYTES = 500_000

_TRIES = 3
"""Number of times that a job is sent if the cluster fails to judge it, for example because its node is overloaded."""
_JOINED = {"c", "cpp", "java", "go", "rust", "php", "perl", "bash"}
"""Languages in which a job has only one assertion."""
_STORED_AS = {"stdin": "stdin", "arguments": "stdin", "assertion": "stdin", "expected": "expected", "returns": "expected"}
_OF_TESTS = {"tests", "setup", "share_process", "checker", "tolerance", "any_order", "stop_on_failure", "parallel"}
"""Fields that a job without test cases cannot have."""
_MAX_REMEMBERED = 100_000
"""Maximum number of trials whose success a scorer remembers."""

T = TypeVar("T")


@dataclass(frozen=True)
class Reward:
    """The score of an answer, and why it has it."""

    score: float | None
    """None if the row is bad."""
    reason: str
    """One of `REASONS`: the verdict of the first case that has failed, or why no job has judged the answer."""
    message: str | None = None
    job: str | None = None
    error: QuorunError | None = None
    """What is wrong with a bad row. Its `index` is that of the row."""


class Scorer:
    """Gives each answer the share of its tests that it passes, or with `binary` 1 for all and else 0.

    With `markdown=False`, an answer is the program itself. `trust_tests` skips the trials for rows that cannot be passed: those
    whose own solution gets 0, or whose prompt imports a missing library. `options` are fields for every job.
    """

    def __init__(
        self,
        urls: str | Sequence[str] | None = None,
        *,
        language: str = "python",
        binary: bool = False,
        markdown: bool = True,
        trust_tests: bool = False,
        concurrency: int = CONCURRENCY,
        timeout_s: float = TIMEOUT_S,
        retry_s: float = RETRY_S,
        **options: Unpack[JobOptions],
    ) -> None:
        if concurrency < 1:
            raise ValueError(f"concurrency is {concurrency}, but must be at least 1")
        self.reasons: Counter[str] = Counter()
        """Number of the rewards so far, by their reason."""
        self._client = AsyncClient(urls, timeout_s=timeout_s, retry_s=retry_s)
        self._options: Fields = {"language": language, **plain(options)}
        self._binary = binary
        self._markdown = markdown
        self._trust_tests = trust_tests
        self._passed_trials: set[bytes] = set()
        self._concurrency = concurrency
        self._source_names: dict[str, str] = {}

    def score(self, answers: Iterable[str], tests: Iterable[object]) -> list[float]:
        """Returns the score of each answer for the tests at the same position. Raises for the first bad row.

        A row that cannot be passed keeps its scores, with a warning in the log.
        """
        return block(self.score_async(list(answers), list(tests)))

    async def score_async(self, answers: Sequence[str], tests: Sequence[object]) -> list[float]:
        return [reward.score or 0.0 for reward in await self._scored(answers, tests)]

    async def _scored(self, answers: Sequence[str], tests: Sequence[object]) -> list[Reward]:
        """Returns rewards for a caller that cannot skip a row. One that cannot be passed must not end its training."""
        found, doubts = await self._judge_all(answers, tests)
        for index, doubt in doubts.items():
            log.warning("row %d of the batch keeps its score, but may be impossible to pass: %s", index, doubt)
        rewards = self._counted(found)
        for reward in rewards:
            if reward.error:
                raise reward.error
        return rewards

    def judge(self, answers: Iterable[str], tests: Iterable[object]) -> list[Reward]:
        """Returns the reward of each answer, with its reason. A bad row does not affect the others."""
        return block(self.judge_async(list(answers), list(tests)))

    async def judge_async(self, answers: Sequence[str], tests: Sequence[object]) -> list[Reward]:
        found, doubts = await self._judge_all(answers, tests)
        for index, doubt in doubts.items():
            error = found[index] = RowError(doubt)
            error.index = index
        return self._counted(found)

    async def _judge_all(self, answers: Sequence[str], tests: Sequence[object]) -> tuple[list[Reward | QuorunError], dict[int, str]]:
        """Returns the result of each answer, and by their indexes why rows cannot be passed."""
        if len(answers) != len(tests):
            raise ValueError(f"there are {len(answers)} answers, but tests for {len(tests)}")

        indexes_by_row: dict[bytes, list[int]] = {}

        async def judge(index: int) -> Reward:
            row = read(tests[index], self._options)
            if not self._trust_tests and (row.solutions or row.prompt or row.doubt):
                indexes_by_row.setdefault(_digest(row), []).append(index)
            return await self._reward(row.from_markdown(answers[index]) if self._markdown else answers[index], row, self._binary)

        found = await self._each(tests, judge)
        return found, await self._doubts(tests, list(indexes_by_row.values()), found)

    def _counted(self, found: list[Reward | QuorunError]) -> list[Reward]:
        rewards = [Reward(None, "bad_row", item.args[0], error=item) if isinstance(item, QuorunError) else item for item in found]
        self.reasons.update(reward.reason for reward in rewards)
        return rewards

    async def _doubts(self, tests: Sequence[object], groups: list[list[int]], found: list[Reward | QuorunError]) -> dict[int, str]:
        """Returns why rows cannot be passed here, by their indexes. A group has the indexes of one row."""
        groups_by_first = {group[0]: group for group in groups}

        async def confirm(first: int) -> None:
            rewards = [found[index] for index in groups_by_first.get(first, [])]
            scores = [reward.score for reward in rewards if isinstance(reward, Reward) and reward.job]
            if all(score == 1 for score in scores):
                return
            row = read(tests[first], self._options)
            if row.doubt:
                raise RowError(row.doubt)
            if not all(scores):
                await self._try_imports(row)
            if not any(scores):
                await self._try_solutions(row)

        faults = await self._each(tests, confirm)
        return {index: fault.args[0] for first, fault in enumerate(faults) if fault for index in groups_by_first[first]}

    async def _try_imports(self, row: Tests) -> None:
        """Raises if the prompt imports a library that the language lacks."""
        prompt = row.read_prompt()
        source = prompt.import_trial()
        if source is None:
            return
        fields = await self._with_program({name: item for name, item in row.readings[0].items() if name not in _OF_TESTS}, source, "")
        if _digest(fields) in self._passed_trials:
            return

        job = await self._judged(fields)
        if job.verdict in ("compile_error", "runtime_error"):
            raise RowError(f"its prompt needs a library that {row.language} lacks here (job {job.id}): {', '.join(prompt.imports())}")
        self._remember(fields)

    async def _try_solutions(self, row: Tests) -> None:
        """Raises if the row has solutions, and none of them earns anything."""
        if not row.solutions or _digest(row) in self._passed_trials:
            return
        for solution in row.solutions:
            reward = await self._reward(solution, row, self._binary)
            if reward.score:
                self._remember(row)
                return
        raise RowError(f"its own solution fails too (job {reward.job}): {reward.message or reward.reason}; trust_tests=True skips this")

    def _remember(self, trial: object) -> None:
        if len(self._passed_trials) >= _MAX_REMEMBERED:
            self._passed_trials.clear()
        self._passed_trials.add(_digest(trial))

    def check(self, tests: Iterable[object], solutions: Iterable[str | None] | None = None) -> dict[int, str]:
        """Returns the rows that cannot be trusted, by their index, each with the reason.

        A row's solution must pass, and two programs that solve nothing must fail. `solutions` are whole programs, for rows that
        have none of their own.
        """
        return block(self.check_async(list(tests), None if solutions is None else list(solutions)))

    async def check_async(self, tests: Sequence[object], solutions: Sequence[str | None] | None = None) -> dict[int, str]:
        if solutions is not None and len(solutions) != len(tests):
            raise ValueError(f"there are {len(solutions)} solutions, but tests for {len(tests)}")

        async def check(index: int) -> str | None:
            row = read(tests[index], self._options)
            given = solutions[index] if solutions else None
            if (solution := given or next(iter(row.solutions), None)) is not None:
                reward = await self._reward(solution, row, True)
                if not reward.score:
                    return f"its solution fails: {reward.message or reward.reason}"
            for is_equal, name in (False, "an empty"), (True, "an always equal"):
                if (await self._reward(row.stand_in(is_equal), row, True)).score:
                    return f"{name} program passes"
            return row.doubt if solution is None else None

        found = await self._each(tests, check)
        return {index: item if isinstance(item, str) else item.args[0] for index, item in enumerate(found) if item}

    async def _each(self, tests: Sequence[object], work_on: Callable[[int], Awaitable[T]]) -> list[T | QuorunError]:
        """Works on the rows side by side. A bad one gets its error, and any other error ends the batch."""
        count = len(tests)
        found: dict[int, T | QuorunError] = {}
        waiting = iter(range(count))

        async def work() -> None:
            for index in waiting:
                try:
                    found[index] = await work_on(index)
                except (QuorunError, ValueError, TypeError) as cause:
                    error = cause if isinstance(cause, QuorunError) else RowError(str(cause))
                    error.index = index
                    if not _is_of_row(error) or self._is_of_options(error, tests[index]):
                        raise
                    found[index] = error

        workers = [asyncio.create_task(work()) for _ in range(min(self._concurrency, count))]
        try:
            await asyncio.gather(*workers)
        finally:
            for worker in workers:
                worker.cancel()
        return [found[index] for index in range(count)]

    def _is_of_options(self, error: QuorunError, row: object) -> bool:
        """Returns whether the cluster has refused an argument of the scorer, which no other row would get past."""
        if not isinstance(error, RequestError) or not error.field:
            return False
        given: Any = self._options
        sent: Any = read(row, self._options).readings[0]
        for name in error.field.split("."):
            if not isinstance(given, dict) or name not in given:
                return False
            given = given[name]
            sent = sent.get(name)
        return bool(given == sent)

    async def _reward(self, code: str, row: Tests, binary: bool) -> Reward:
        if not code.strip("\ufeff \t\r\n"):
            return Reward(0.0, "no_program")
        source = row.source(code).encode(errors="replace")  # a lone surrogate would make the request invalid
        if len(source) > _MAX_ANSWER_BYTES:
            return Reward(0.0, "too_long")
        rewards = []
        for fields in row.readings:
            rewards.append(await self._read_as(await self._with_program(fields, source.decode(), row.start), binary))
            if rewards[-1].score == 1:
                break
        return max(rewards, key=lambda reward: reward.score or 0)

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
            most = 1 if has_assertions and family(fields["language"]) in _JOINED else _MAX_CASES
            # With a setup, an assertion can be a stored file.
            fields = ({"setup": ""} if has_assertions else {}) | fields | {"tests": [await self._store_large(c) for c in fields["tests"]]}
            parts = list(_split(fields, most))
        else:
            parts = [(1, fields)]
        earned = 0.0
        deciding: Reward | None = None
        for weight, part in parts:
            reward = await self._run({"stop_on_failure": True, **part} if binary and "tests" in part else part)
            if binary and reward.score != 1:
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
            raise JobError(f"job {error.job.id} has the verdict {error.job.verdict}: {_message(error.job)}", error.job) from None
        except RequestError as error:
            if error.field != "source":
                raise
            return Reward(0.0, "too_long" if error.status == 413 else "no_program", error.args[0])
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


def _digest(value: object) -> bytes:
    return hashlib.sha256(repr(value).encode()).digest()


def _message(job: Job) -> str | None:
    """Returns the message of the case that has decided a job, which has more details than the job's."""
    return next((case.message for case in job.tests if case.verdict == job.verdict and case.message), job.message)


def _is_of_row(error: QuorunError) -> bool:
    """Returns whether an error is the fault of a row's tests, so that the other rows can be scored."""
    if isinstance(error, JobError):
        return error.job.cause is not None and error.job.cause.party != "cluster"
    return isinstance(error, RowError) or (isinstance(error, RequestError) and error.status in (400, 404, 413, 422))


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
