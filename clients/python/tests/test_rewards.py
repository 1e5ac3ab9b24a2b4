import json
import pickle

import pytest
from servers import scripted

from quorun import Client, ClusterError, JobError, Limits, RequestError, verl
from quorun.rewards import Scorer, extract_code
from quorun.trl import CodeReward

LIMITS: Limits = {"wall_ms": 30000}
RIGHT, HALF, EXIT = (
    f"Here:\n```python\n{code}\n```" for code in ("def f(a, b): return a * b", "def f(a, b): return a + b", "raise SystemExit")
)
ASSERTIONS = ["assert f(2, 2) == 4", "assert f(2, 3) == 6"]
CALLS = {"fn_name": "f", "inputs": ["2\n2", "2\n3"], "outputs": ["4", "6"]}


@pytest.mark.parametrize(
    "tests",
    [
        ASSERTIONS,
        {"assert_case": ASSERTIONS, "inputs": ["", ""], "outputs": [None, None]},
        json.dumps(CALLS),
        {"fn_name": "f", "inputs": [[2, 2], [2, 3]], "outputs": [[4], [6]]},
        {
            "setup": "def check(n): assert f(2, n) == 2 * n",
            "function": None,
            "tests": ["check(2)", {"assertion": "check(3)", "returns": None}],
        },
    ],
)
def test_function_earns_its_share_and_an_exit_nothing(tests: object) -> None:
    assert Scorer(limits=LIMITS).score([RIGHT, HALF, EXIT], [tests] * 3) == [1, 0.5, 0]


def test_function_may_be_a_method_or_return_null_or_a_list() -> None:
    cases = {
        "class Solution:\n  def f(self, a, b): return a * b": CALLS,
        "def f(): pass": {"function": "f", "tests": [{"arguments": [], "returns": None}]},
        "def f(n): return [n]": {"fn_name": "f", "inputs": [[1]], "outputs": [[1]]},
    }
    assert Scorer(markdown=False, limits=LIMITS).score(cases, cases.values()) == [1, 1, 1]


def test_unusable_answer_earns_nothing() -> None:
    answers = ["", "\ufeff", "print(", "\0", "\ud800", "#" * 600_000]
    assert Scorer(markdown=False).score(answers, [{"inputs": [""], "outputs": ["1"]}] * 6) == [0] * 6
    assert Scorer(markdown=False, language="c").score(["int"], [{"inputs": [""], "outputs": ["1"]}]) == [0]


def test_tests_may_exceed_a_job_or_be_stored(client: Client) -> None:
    sizes = [900_000] * 5 + [1_500_000]
    large = {"inputs": [*("x" * size for size in sizes), ["a", "b"], ""], "outputs": [*map(str, sizes), ["4"], "wrong"]}
    calls = {
        "fn_name": "f",
        "inputs": [["x" * 1_100_000, 1], ["x", 1_100_000], ["y" * 1_100_000, 1], ["", 0]],
        "outputs": ["x" * 1_100_000] * 4,
    }
    assert Scorer(limits=LIMITS).score([RIGHT], [calls]) == [0.5]
    client.put_problem("empty", tests=[{"expected": "0"}])
    assert Scorer(language="bash", markdown=False, limits=LIMITS).score(["wc -c"], [large]) == [pytest.approx(7 / 8)]
    assert Scorer(language="bash", markdown=False, binary=True).score(["wc -c"], [{"problem": "empty"}]) == [1]


@pytest.mark.parametrize("tests", ["{", None, [], {"inputs": ["1"], "outputs": []}, {"inputs": ["1"], "outputs": [None]}, [{"stdin": "1"}]])
def test_broken_tests_raise(tests: object) -> None:
    with pytest.raises(ValueError, match="test"):
        Scorer().score([EXIT], [tests])


def test_failures_of_others_are_no_reward() -> None:
    with scripted((503, {})) as (url, _):
        with pytest.raises(ClusterError):
            verl.compute_score("code", RIGHT, ASSERTIONS, urls=url, retry_s=0)
        with pytest.raises(ClusterError):
            CodeReward(Scorer(url, retry_s=0))([RIGHT], tests=[ASSERTIONS])
    with pytest.raises(JobError, match="internal_error"):
        Scorer(limits=LIMITS).score([RIGHT], [{"tests": [{}], "checker": {"type": "program", "language": "bash", "source": "exit 99"}}])
    with pytest.raises(RequestError):
        Scorer().score([RIGHT], [{"problem": "absent"}])


def test_last_block_of_the_language_is_the_program() -> None:
    for answer, code in {
        "```python\na\n```\nBetter: ```Py3\nb\n```\n```\noutput\n```": "b\n",
        "1. Run\n   ```\n   if a:\n     b\n   ```": "if a:\n  b\n",
        "```python\nprint('```')\n```": "print('```')\n",
        "<think>```python\na\n```</think>```python\ncut off": "",
        "no code": "",
    }.items():
        assert extract_code(answer, "python") == code


def test_function_for_verl_takes_the_arguments_of_its_managers() -> None:
    model = {"reward_router_address": "unused", "reward_model_tokenizer": object()}
    assert verl.compute_score(data_source="apps", solution_str=HALF, ground_truth=CALLS, extra_info={}, limits=LIMITS, **model) == 0.5
    scores = verl.compute_scores(
        data_sources=["apps"] * 2, solution_strs=[HALF, RIGHT], ground_truths=[CALLS] * 2, extra_infos=[{}] * 2, binary=True, limits=LIMITS
    )
    assert scores == [0, 1]


def test_function_for_trl_takes_the_arguments_of_its_trainer() -> None:
    reward = pickle.loads(pickle.dumps(CodeReward(Scorer(limits=LIMITS))))
    turns = [{"role": "assistant", "content": RIGHT}, {"role": "assistant", "content": HALF}, {"role": "tool", "content": RIGHT}]
    rewards = reward(
        prompts=[""] * 3, completions=[RIGHT, "4", turns], completion_ids=[[]] * 3, tests=[CALLS, None, CALLS], trainer_state=None
    )
    assert rewards == [1, None, 0.5]
    with pytest.raises(ValueError, match="no column 'tests'"):
        reward(completions=[RIGHT], cases=[CALLS])
