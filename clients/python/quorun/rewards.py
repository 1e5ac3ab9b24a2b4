"""Rewards for a model's answers.

A failure of the cluster raises, and so do tests in an unknown form. A mistake within an assertion gives 0, and an
assertion that checks nothing gives 1, so try the tests with a right and a wrong program.
"""

import asyncio
import json
import re
import textwrap
from collections.abc import Iterable, Iterator, Sequence

from typing_extensions import Unpack

from ._batch import CONCURRENCY
from ._client import RETRY_S, TIMEOUT_S, AsyncClient
from ._datasets import Fields, plain, readings
from ._loop import block
from .errors import JobError, QuorunError, RequestError
from .options import JobOptions

# These keep a job within the default limits of a cluster.
_MAX_CASES = 100
_MAX_JOB_BYTES = 3 * 2**20
_MAX_INLINE_BYTES = 2**20

_STORED_AS = {"stdin": "stdin_sha256", "arguments": "stdin_sha256", "expected": "expected_sha256", "returns": "expected_sha256"}
_BLOCK = re.compile(r"```[ \t]*([\w+#-]*)[ \t\r]*\n(.*?)^[ \t]*```", re.DOTALL | re.MULTILINE)
_ALIASES = {
    "py": "python",
    "pypy": "python",
    "c++": "cpp",
    "js": "javascript",
    "ts": "typescript",
    "golang": "go",
    "rs": "rust",
    "rb": "ruby",
    "sh": "bash",
}


def _family(language: str) -> str:
    name = language.lower().rstrip("0123456789")
    return _ALIASES.get(name, name)


def extract_code(answer: str, language: str) -> str:
    """Returns the last Markdown block in this language, or else the last block, or else nothing."""
    blocks = _BLOCK.findall(answer.rpartition("</think>")[2])
    blocks = [block for block in blocks if _family(block[0]) == _family(language)] or blocks
    code = blocks[-1][1] if blocks else ""
    return textwrap.dedent(code) if code.startswith((" ", "\t")) else code


class Scorer:
    """Gives each answer the share of its tests that it passes, or with `binary` 1 for all and else 0.

    With `markdown=False`, an answer is the program itself. `options` are fields for every job.
    """

    def __init__(
        self,
        urls: str | Sequence[str] | None = None,
        *,
        language: str = "python",
        binary: bool = False,
        markdown: bool = True,
        concurrency: int = CONCURRENCY,
        timeout_s: float = TIMEOUT_S,
        retry_s: float = RETRY_S,
        **options: Unpack[JobOptions],
    ) -> None:
        if concurrency < 1:
            raise ValueError(f"concurrency is {concurrency}, but must be at least 1")
        self._client = AsyncClient(urls, timeout_s=timeout_s, retry_s=retry_s)
        self._fields: Fields = {"language": language, **plain(options)}
        self._binary = binary
        self._markdown = markdown
        self._concurrency = concurrency

    def score(self, answers: Iterable[str], tests: Iterable[object]) -> list[float]:
        """Returns the reward of each answer for the tests at the same position."""
        return block(self.score_async(list(answers), list(tests)))

    async def score_async(self, answers: Sequence[str], tests: Sequence[object]) -> list[float]:
        if len(answers) != len(tests):
            raise ValueError(f"there are {len(answers)} answers, but tests for {len(tests)}")
        rewards = [0.0] * len(answers)
        waiting = iter(range(len(answers)))

        async def work() -> None:
            for index in waiting:
                try:
                    rewards[index] = max([await self._reward(answers[index], self._fields | fields) for fields in readings(tests[index])])
                except QuorunError as error:
                    error.index = index
                    raise

        workers = [asyncio.create_task(work()) for _ in range(min(self._concurrency, len(answers)))]
        try:
            await asyncio.gather(*workers)
        finally:
            for worker in workers:
                worker.cancel()
        return rewards

    async def _reward(self, answer: str, fields: Fields) -> float:
        source = extract_code(answer, fields["language"]) if self._markdown else answer
        if not source.strip():
            return 0.0
        fields["source"] = source.encode(errors="replace").decode()  # a lone surrogate would make the request invalid
        if "tests" in fields:
            fields["tests"] = [await self._store_large(case) for case in fields["tests"]]
        earned, total = 0.0, 0
        for weight, part in _split(fields):
            score = await self._judge(part)
            if self._binary and score < 1:
                return 0.0
            earned += weight * score
            total += weight
        return earned / total

    async def _judge(self, fields: Fields) -> float:
        if self._binary and "tests" in fields:
            fields = {"stop_on_failure": True, **fields}
        try:
            job = await self._client.run(**fields)
        except RequestError as error:
            if error.field == "source":
                return 0.0  # the answer is too long, or no program
            raise
        if job.score is None:
            raise JobError(f"job {job.id} has no score", job)
        return job.score

    async def _store_large(self, case: Fields) -> Fields:
        case = dict(case)
        for name, stored in _STORED_AS.items():
            if name in case:
                content = (json.dumps(case[name]) if name in ("arguments", "returns") else str(case[name])).encode()
                if len(content) > _MAX_INLINE_BYTES:
                    del case[name]
                    case[stored] = await self._client.upload(content)
        return case


def _split(fields: Fields) -> Iterator[tuple[int, Fields]]:
    """Divides equal and independent cases among jobs. Yields each job with its weight."""
    if "tests" not in fields or fields.get("groups") or fields.get("stop_on_failure") or any("weight" in case for case in fields["tests"]):
        yield 1, fields
        return
    part: list[Fields] = []
    used = 0
    for case in fields["tests"]:
        size = len(json.dumps(case))
        if part and (len(part) == _MAX_CASES or used + size > _MAX_JOB_BYTES):
            yield len(part), fields | {"tests": part}
            part, used = [], 0
        part.append(case)
        used += size
    yield len(part), fields | {"tests": part}
