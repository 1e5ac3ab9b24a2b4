"""Reward function for TRL: `GRPOTrainer(reward_funcs=CodeReward(), ...)`."""

from collections.abc import Mapping, Sequence
from typing import Any

from .rewards import Scorer

Completion = str | Sequence[Mapping[str, Any]]


def _answer(completion: Completion) -> str:
    if isinstance(completion, str):
        return completion
    content = next((message.get("content") for message in reversed(completion) if message["role"] == "assistant"), None) or ""
    return content if isinstance(content, str) else "".join(part.get("text", "") for part in content)


class CodeReward:
    """Scores completions by the tests in a column. A row without tests gets None, which TRL skips."""

    def __init__(self, scorer: Scorer | None = None, *, column: str = "tests") -> None:
        self.__name__ = f"quorun_{column}"  # TRL names its metrics after it
        self._scorer = scorer or Scorer()
        self._column = column

    def __call__(self, completions: Sequence[Completion], **columns: Any) -> list[float | None]:
        if self._column not in columns:
            raise ValueError(f"the data set has no column {self._column!r}; set `column` to one of {sorted(columns)}")
        tests = columns[self._column]
        answers = [_answer(completion) for completion, row in zip(completions, tests, strict=True) if row is not None]
        rewards = iter(self._scorer.score(answers, [row for row in tests if row is not None]))
        return [None if row is None else next(rewards) for row in tests]
