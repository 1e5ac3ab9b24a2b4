import json
import os
import pickle
from pathlib import Path
from typing import Any

import pytest
from servers import scripted

from quorun import Client, ClusterError, JobError, Limits, RequestError, RowError, verl
from quorun._transport import Transport
from quorun.rewards import Scorer
from quorun.trl import CodeReward

LIMITS: Limits = {"wall_ms": 30000}
RIGHT, HALF, EXIT = (
    f"Here:\n```python\n{code}\n```" for code in ("def f(a, b): return a * b", "def f(a, b): return a + b", "raise SystemExit")
)
ASSERTIONS = ["assert f(2, 2) == 4", "assert f(2, 3) == 6"]
CALLS = {"fn_name": "f", "inputs": ["2\n2", "2\n3"], "outputs": ["4", "6"]}
FORMS = json.loads((Path(__file__).parents[3] / "tests/tests/sandbox/calls/forms.json").read_text())
"""Rows that `quorun eval` is held to as well."""
EXAMPLES = FORMS["in_image" if os.environ.get("EXECUTOR") == "docker" else "examples"]


@pytest.mark.parametrize("example", EXAMPLES, ids=lambda example: example["name"])
def test_shared_example_gets_its_results(example: dict[str, Any]) -> None:
    row = example["row"]
    expected = dict.fromkeys(example.get("pass", []), 1) | dict.fromkeys(example.get("fail", []), 0)
    rewards = Scorer(binary=True, lenient=example.get("lenient", False)).judge(expected, [row] * len(expected))
    assert [reward.score for reward in rewards] == list(expected.values()), rewards
    assert any(reward.plain_assertions for reward in rewards) == example.get("plain", False)
    if (error := example.get("refused", example.get("unscored"))) is not None:
        [reward] = Scorer(markdown=False).judge(["def f(n): return 1"], [row])
        assert (reward.score, reward.reason) == (None, "bad_row") and error in str(reward.error)
    if example.keys() & {"untrusted", "refused"}:
        words = example.get("refused", example.get("untrusted"))
        doubts = Scorer().check([row])
        assert doubts == {} if words is None else words in doubts[0]


def test_zero_needs_a_row_that_can_be_passed() -> None:
    good = {"test_list": ASSERTIONS, "code": "def f(a, b): return a * b"}
    bad = good | {"code": "import absent"}
    scorer = Scorer(limits=LIMITS)
    rewards = scorer.judge([EXIT] * 3, [bad, good, dict(bad)])
    assert [(reward.score, reward.error and reward.error.index) for reward in rewards] == [(None, 0), (0, None), (None, 2)]
    assert [reward.score for reward in scorer.judge([EXIT, HALF], [bad, dict(bad)])] == [0, 0.5]
    assert Scorer(trust_tests=True).judge([EXIT], [bad])[0].score == 0


def test_row_that_cannot_be_passed_ends_no_training(caplog: pytest.LogCaptureFixture) -> None:
    row = {"test_list": ASSERTIONS, "code": "import absent"}
    assert Scorer(limits=LIMITS).score([EXIT], [row]) == [0]
    assert verl.compute_score("", EXIT, row, limits=LIMITS) == 0
    assert verl.compute_score_with_reason("", EXIT, row, limits=LIMITS)["score"] == 0
    assert caplog.text.count("its own solution fails too") == 3


def test_arguments_arrive_unchanged() -> None:
    values = [{1: "a", "1": "b"}, [(1,), ()], {(0, 1): {2}}, b"x", [None]]
    row = {"fn_name": "showIt", "inputs": [(value,) for value in values], "outputs": list(map(repr, values))}
    answers = ["def show_it(x): return repr(x)", "class Solution:\n  def showIt(self, x): return repr(x)", "def showIt(x): return '[None]'"]
    assert Scorer(markdown=False, limits=LIMITS).score(answers, [row] * 3) == [1, 1, 0.2]
    with pytest.raises(RowError, match="argument"):
        Scorer().score([RIGHT], [row | {"inputs": [[(object(),)]] * 5}])


def test_bad_row_is_named_and_the_others_have_reasons() -> None:
    scorer = Scorer(limits=LIMITS)
    answers = [RIGHT, RIGHT, HALF, "no block", RIGHT]
    rows = [CALLS, {"fn_name": "f", "inputs": [[10**5000]], "outputs": [1]}, CALLS, CALLS, ["assert '\ud800'"]]
    rewards = scorer.judge(answers, rows)
    assert [reward.score for reward in rewards] == [1, None, 0.5, 0, None]
    assert scorer.reasons == {"accepted": 1, "bad_row": 2, "wrong_answer": 1, "no_program": 1}
    with pytest.raises(RowError, match="submission 1"):
        scorer.score(answers, rows)
    logged: dict[str, float] = {}
    assert CodeReward(scorer)(answers, tests=[*rows[:4], float("nan")], log_metric=logged.__setitem__) == [1, None, 0.5, 0, None]
    assert (logged["quorun_tests/bad_row"], logged["quorun_tests/time_limit"]) == (0.25, 0)
    assert verl.compute_score_with_reason("apps", HALF, CALLS).items() >= {"score": 0.5, "wrong_answer": 1, "accepted": 0}.items()


def test_refused_argument_is_no_bad_row() -> None:
    misspelt: dict[str, Any] = {"limits": {"cpu_sm": 1}}
    for scorer in Scorer(language="absent"), Scorer(**misspelt):
        with pytest.raises(RequestError):
            scorer.judge([RIGHT], [CALLS])
    assert Scorer(limits=LIMITS).judge([RIGHT], [CALLS | misspelt])[0].reason == "bad_row"


@pytest.mark.parametrize(
    ("row", "right"),
    [
        ({"language": "bash", "test": "for n in $(f); do [[ $n == 1 ]] || exit 1; done"}, "f() { echo 1; }"),
        ({"tests": [{}], "checker": {"type": "program", "language": "bash", "source": 'grep -q 1 "$2" || exit 99'}}, "print(1)"),
    ],
)
def test_tests_that_decide_nothing_give_no_score_until_one_passes(row: object, right: str) -> None:
    scorer = Scorer(limits=LIMITS)
    with pytest.raises(JobError, match="internal_error"):
        scorer.score(["def f(): pass"], [row])
    assert isinstance(scorer.judge(["def f(): pass"], [row])[0].error, JobError)

    assert scorer.score([right], [row]) == [1]
    assert [(reward.score, reward.error) for reward in scorer.judge(["def f(): pass"], [row])] == [(0, None)]


@pytest.mark.parametrize(
    "row",
    [
        {"tests": [{}], "checker": {"type": "program", "language": "bash", "source": "no-such-tool"}},
        {"test": "def check(f): assert f(2, 2) == 4"},
    ],
)
def test_right_answer_gets_no_zero_from_broken_tests(row: object) -> None:
    with pytest.raises(JobError):
        Scorer(limits=LIMITS).score([RIGHT], [row])


def test_log_says_what_is_read_and_that_nothing_has_passed(caplog: pytest.LogCaptureFixture) -> None:
    row = {"id": 1, "question": "def f(a, b):", "test_code": ASSERTIONS[1]}
    scorer = Scorer(limits=LIMITS)
    assert scorer.score([HALF, HALF], [row, row]) == [0, 0]
    assert caplog.text.count("without a prompt; ignored columns: question") == 1
    assert caplog.text.count("no solution and no answer has passed") == 1
    caplog.clear()
    assert Scorer(limits=LIMITS).score([HALF, RIGHT], [row, row]) == [0, 1]
    assert "has passed" not in caplog.text


def test_tuple_can_stand_for_a_list() -> None:
    row = {"fn_name": "f", "inputs": [[(1,)]], "outputs": [[1, 2]]}
    answers = ["def f(x): x.append(2); return x", "def f(x): return x + (2,)", "def f(x): return x"]
    assert Scorer(limits=LIMITS).score(answers, [row] * 3) == [1, 1, 0]


def test_large_assertion_is_stored() -> None:
    assert Scorer().score([RIGHT], [[f"assert f({'a' * 1_200_000!r}, 0) == ''"]]) == [1]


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
    answers = ["", "\ufeff", "print(", "\0", "\ud800", "#" * 600_000, "\0" * 9_000_000]
    assert Scorer(markdown=False).score(answers, [{"inputs": [""], "outputs": ["1"]}] * 7) == [0] * 7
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
        Scorer(limits=LIMITS).score([RIGHT], ["assert f(1, 1) =="])
    with pytest.raises(RequestError):
        Scorer().score([RIGHT], [{"problem": "absent"}])


def test_last_block_of_the_language_is_the_program() -> None:
    answers = [
        "```python\nx = 0\n```\nBetter: ```Py3\nx = 1\n```\n```\noutput\n```",
        "1. Run\n   ```\n   if True:\n     x = 1\n   ```",
        "```python\nx = len('```') - 2\n```",
        "<think>```python\nx = 1\n```</think>```python\nx = 1",
    ]
    assert Scorer(limits=LIMITS).score(answers, ["assert x == 1"] * 4) == [1, 1, 1, 0]


def test_large_row_is_sent_once(monkeypatch: pytest.MonkeyPatch) -> None:
    sizes: list[int] = []
    send = Transport.send

    def measured(self: Transport, method: str, url: str, headers: dict[str, str], body: bytes | None = None) -> Any:
        sizes.append(len(body or b""))
        return send(self, method, url, headers, body)

    monkeypatch.setattr(Transport, "send", measured)
    row = {"fn_name": "f", "inputs": [["once" * 50_000, 0]], "outputs": [""]}
    for _ in range(2):
        assert Scorer(concurrency=4, limits=LIMITS).score([RIGHT, EXIT] * 2, [row] * 4) == [1, 0] * 2
    assert sum(size > 100_000 for size in sizes) == 1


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
