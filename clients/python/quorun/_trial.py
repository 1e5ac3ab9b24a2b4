"""Decides once for all answers to a row whether their failures count.

An answer can show that a row is sound, by passing. It cannot show that one is broken: that takes the row's own solutions, a stand-in, the
prompt, or tests that do not compile. `quorun eval` does the same in node/cli/src/eval/trial.rs.
"""

import hashlib
from enum import Enum, auto

from ._datasets import EMPTY_PROGRAM, Tests
from ._judge import Judge
from ._syntax import facts
from ._transport import log
from .errors import JobError, QuorunError, RequestError, RowError
from .markdown import family
from .results import Reward

_MAX_REMEMBERED = 100_000
"""Maximum number of rows whose trial is remembered."""


class Failures(Enum):
    """The fate of the failures of a row that is not broken."""

    COUNT = auto()
    NEED_PLAIN_ASSERTIONS = auto()


def digest(row: Tests) -> bytes:
    return hashlib.sha256(repr(row).encode()).digest()


def _is_invalid(error: QuorunError | None) -> bool:
    """Returns whether the tests are refused or do not compile. In any other way, a wrong answer could have made them fail."""
    if isinstance(error, JobError):
        return error.job.cause is not None and error.job.cause.reason == "not_compiled"
    return isinstance(error, RequestError)


class Trials:
    def __init__(self, judge: Judge, binary: bool, trust_tests: bool) -> None:
        self._judge = judge
        self._binary = binary
        self._trust_tests = trust_tests
        self._decided: dict[bytes, Failures] = {}
        self._passed: set[bytes] = set()
        self.has_passed = False
        """Whether any solution or answer has passed a row."""

    def note_pass(self, key: bytes) -> None:
        """Remembers that a program has passed the row with this digest."""
        self.has_passed = True
        self._remember(key)

    def _remember(self, key: bytes) -> None:
        if len(self._passed) >= _MAX_REMEMBERED:
            self._passed.clear()
            self._decided.clear()
        self._passed.add(key)

    async def decide(self, row: Tests, rewards: list[Reward]) -> Failures:
        """Raises if the row is broken."""
        key = digest(row)
        if key in self._decided:
            return self._decided[key]
        faults = [reward.error for reward in rewards if reward.error]
        has_earned = any(reward.score for reward in rewards)
        is_sound = key in self._passed or (not faults and (self._trust_tests or (has_earned and not row.doubt)))

        solution = None
        if row.solutions and (not is_sound or row.can_become_plain):
            solution = await self.try_solutions(row)
            if solution.score:
                self.note_pass(key)
                self._decided[key] = Failures.COUNT
                if solution.plain_assertions and row.can_become_plain:
                    log.warning("a row gets plain assertions, because its solution passes only those (job %s)", solution.job)
                    self._decided[key] = Failures.NEED_PLAIN_ASSERTIONS
                return self._decided[key]
        if is_sound:
            return Failures.COUNT

        for fault in faults:
            if isinstance(fault, JobError) and _is_invalid(fault):
                raise fault
        if faults and (error := (await self._judge.reward([row.stand_in(False)], row, True)).error):
            raise error
        if self._trust_tests:
            return Failures.COUNT

        if row.doubt:
            raise RowError(row.doubt)
        await self._try_imports(row)
        await self.try_prompt(row)
        if solution and not has_earned:
            detail = solution.message or solution.reason
            raise RowError(f"its own solution fails too (job {solution.job}): {detail}; trust_tests=True skips this")
        return Failures.COUNT

    async def try_solutions(self, row: Tests) -> Reward:
        """Returns the best reward of the row's solutions. It is that of plain assertions if only those pass one."""
        failures = []
        for code in row.solutions:
            reward = await self._judge.reward([code], row, self._binary)
            if reward.score == 1:
                return reward
            failures.append(reward)

        for code, failure in zip(row.solutions, failures, strict=True):
            if passed := await self._try_plain_assertions(row, code, failure):
                return passed
        return max(failures, key=lambda reward: reward.score or 0)

    async def _try_plain_assertions(self, row: Tests, solution: str, failure: Reward) -> Reward | None:
        """Returns the reward of a solution that has failed, if plain assertions tell it from a stand-in."""
        stand_in = row.stand_in(False)
        # Only a stand-in with functions shows that tests without a known check do more than print.
        may_check_nothing = failure.error and stand_in == EMPTY_PROGRAM
        if may_check_nothing or not row.can_become_plain or failure.reason not in ("wrong_answer", "runtime_error"):
            return None

        plain = row.with_plain_assertions()
        reward = await self._judge.reward([solution], plain, True)
        if not reward.score:
            return None

        # A stand-in can also crash a test that only prints.
        control = await self._judge.reward([stand_in], plain, True)
        is_rejected = control.reason == "wrong_answer" if failure.error else not control.score
        return reward if is_rejected else None

    async def _try_imports(self, row: Tests) -> None:
        """Raises if the prompt imports a missing library."""
        imports = row.read_prompt().imports()
        if failure := await self._try_to_load(row, "\n".join(imports), "compile_error", "runtime_error"):
            raise RowError(f"its prompt needs a library that {row.language} lacks here (job {failure.job}): {', '.join(imports)}")

    async def try_prompt(self, row: Tests) -> None:
        """Raises if a row has no solution, and its prompt raises an error by itself. One that does not compile can be prose."""
        if not row.solutions and (failure := await self._try_to_load(row, row.bare_prompt(), "runtime_error")):
            raise RowError(f"its prompt fails by itself (job {failure.job}): {failure.message}; add what it assumes to the prompt")

    async def _try_to_load(self, row: Tests, source: str, *reasons: str) -> Reward | None:
        """Returns how a source fails for one of these reasons. It runs with an assertion, so that it gets the libraries of an answer."""
        assertion = facts(family(row.language)).get("true_assertion")
        if not source or not assertion:
            return None
        trial = Tests(row.language, [row.readings[0] | {"setup": "", "tests": [{"assertion": assertion}]}], solutions=[source])
        if digest(trial) in self._passed:
            return None

        reward = await self._judge.reward(trial.solutions, trial, True)
        if reward.reason in reasons:
            return reward
        self._remember(digest(trial))
        return None
