"""Rewards for a model's answers. A reward is about the answer: a failure of the cluster raises, and a bad row has no score."""

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Sequence
from copy import copy
from dataclasses import replace
from typing import Any, TypeVar

from typing_extensions import Unpack

from ._batch import CONCURRENCY
from ._client import RETRY_S, TIMEOUT_S, AsyncClient
from ._datasets import Fields, Tests, plain, read
from ._formats import Format
from ._judge import Judge
from ._loop import block
from ._transport import log
from ._trial import Failures, Trials, digest
from .errors import JobError, QuorunError, RequestError, RowError
from .markdown import bare_code, extract_code
from .options import JobOptions
from .results import Reward

__all__ = ["REASONS", "Reward", "Scorer", "extract_code"]

REASONS = (
    *("accepted", "wrong_answer", "compile_error", "runtime_error", "time_limit", "memory_limit", "output_limit"),
    *("no_program", "too_long", "bad_row"),
)

T = TypeVar("T")


class Scorer:
    """Gives each answer the share of its tests that it passes, or with `binary` 1 for all and else 0.

    With `markdown=False`, an answer is the program itself. `trust_tests` also scores rows that cannot be passed: those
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
        self._judge = Judge(AsyncClient(urls, timeout_s=timeout_s, retry_s=retry_s))
        self._options: Fields = {"language": language, **plain(options)}
        self._binary = binary
        self._markdown = markdown
        self._trials = Trials(self._judge, binary, trust_tests)
        self._concurrency = concurrency
        self._recognized: set[tuple[Format, tuple[str, ...]]] = set()
        self._has_warned = False

    def score(self, answers: Iterable[str], tests: Iterable[object]) -> list[float]:
        """Returns the score of each answer for the tests at the same position.

        It raises for tests that cannot be read or decide nothing. A row whose solution fails keeps its scores, with a warning in the log.
        """
        return block(self.score_async(list(answers), list(tests)))

    async def score_async(self, answers: Sequence[str], tests: Sequence[object]) -> list[float]:
        return [reward.score or 0.0 for reward in await self._scored(answers, tests)]

    async def _scored(self, answers: Sequence[str], tests: Sequence[object]) -> list[Reward]:
        """Returns rewards for a caller that cannot skip a row. One that cannot be passed must not end its training."""
        found, doubts = await self._judge_all(answers, tests)
        for index, doubt in doubts.items():
            if isinstance(doubt, RowError):
                log.warning("row %d of the batch keeps its score, but may be impossible to pass: %s", index, doubt.args[0])
            else:
                found[index] = doubt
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
        return self._counted([doubts.get(index, item) for index, item in enumerate(found)])

    async def _judge_all(
        self, answers: Sequence[str], tests: Sequence[object]
    ) -> tuple[list[Reward | QuorunError], dict[int, QuorunError]]:
        """Returns the result of each answer, and by their indexes why rows are broken."""
        if len(answers) != len(tests):
            raise ValueError(f"there are {len(answers)} answers, but tests for {len(tests)}")
        rewards_by_row: dict[bytes, dict[int, Reward]] = {}
        doubts: dict[int, QuorunError] = {}

        async def judge(index: int) -> Reward:
            row = self._read(tests[index])
            key = digest(row)
            reward = await self._reward(answers[index], row)
            if not reward.score and row.lacks_prompt_of(answers[index]):
                doubts[index] = RowError("the answer continues a function, but its row has no `prompt`; give the whole program")
                doubts[index].index = index
            rewards_by_row.setdefault(key, {})[index] = reward
            if reward.score == 1:
                self._trials.note_pass(key)
            return replace(reward, error=None)

        found = await self._each(tests, judge)
        groups = {min(group): group for group in rewards_by_row.values()}

        async def settle(first: int) -> None:
            failures = {index: reward for index, reward in groups.get(first, {}).items() if reward.score != 1}
            if not failures:
                return
            row = read(tests[first], self._options)
            if await self._trials.decide(row, list(failures.values())) is Failures.NEED_PLAIN_ASSERTIONS:
                for index in failures:
                    found[index] = replace(await self._reward(answers[index], row.with_plain_assertions()), error=None)

        for first, error in enumerate(await self._each(tests, settle)):
            if error:
                for index in groups[first]:
                    doubts[index] = copy(error)
                    doubts[index].index = index

        failures = [item for item in found if isinstance(item, Reward)]
        if failures and not self._trials.has_passed and not any(reward.score for reward in failures):
            [(failure, _)] = Counter(reward.message or reward.reason for reward in failures).most_common(1)
            self._warn_of_no_pass(f"The most frequent failure: {failure}")
        return found, doubts

    def _read(self, value: object) -> Tests:
        """Reads a row, and logs each format once."""
        row = read(value, self._options)
        if (row.format, row.ignored) not in self._recognized:
            self._recognized.add((row.format, row.ignored))
            level = logging.WARNING if row.ignored else logging.INFO
            log.log(level, "rows are read as %s; ignored columns: %s", row.format.title, ", ".join(row.ignored) or "none")
        return row

    def _warn_of_no_pass(self, detail: str) -> None:
        if not self._has_warned:
            self._has_warned = True
            log.warning("no solution and no answer has passed so far, so nothing shows that the rows are read right. %s", detail)

    async def _reward(self, answer: str, row: Tests) -> Reward:
        blocks = row.programs_in_blocks(answer) if self._markdown else []
        programs = [*blocks, bare_code(answer)] if self._markdown else [answer]
        reward = await self._judge.reward(programs, row, self._binary)
        if reward.reason == "compile_error":
            for reason in filter(None, (row.lacks_crate(row.source(code)) for code in programs)):
                raise RowError(reason)

        is_prose = self._markdown and not blocks and reward.reason == "compile_error"
        return replace(reward, reason="no_program") if is_prose else reward

    def _counted(self, found: list[Reward | QuorunError]) -> list[Reward]:
        rewards = [Reward(None, "bad_row", item.args[0], error=item) if isinstance(item, QuorunError) else item for item in found]
        self.reasons.update(reward.reason for reward in rewards)
        return rewards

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
            row = self._read(tests[index])
            given = solutions[index] if solutions else None
            row.solutions = [given] if given else row.solutions[:1]
            if row.solutions:
                reward = await Trials(self._judge, binary=True, trust_tests=False).try_solutions(row)
                if not reward.score:
                    return f"its solution fails: {reward.message or reward.reason}"
                self._trials.has_passed = True
                if reward.plain_assertions:
                    return "it has plain assertions, which an always equal program can pass"

            for is_equal, name in (False, "an empty"), (True, "an always equal"):
                reward = await self._judge.reward([row.stand_in(is_equal)], row, True)
                if reward.score:
                    return f"{name} program passes"
                if reward.error and not row.solutions:
                    raise reward.error
            await self._trials.try_prompt(row)
            return None if row.solutions else row.doubt

        found = await self._each(tests, check)
        if tests and not self._trials.has_passed:
            self._warn_of_no_pass("Pass `solutions` for some of them")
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


def _is_of_row(error: QuorunError) -> bool:
    """Returns whether an error is the fault of a row's tests, so that the other rows can be scored."""
    if isinstance(error, JobError):
        return error.job.cause is not None and error.job.cause.party != "cluster"
    return isinstance(error, RowError) or (isinstance(error, RequestError) and error.status in (400, 404, 413, 422))
