"""The formats of rows, and the columns that each reads. `quorun eval` has the same in node/cli/src/eval/recognition.rs."""

from collections.abc import Iterable
from enum import Enum

_COMMON = """task_id question_id problem_id id name canonical_solution solution completion code_list
    language limits checker setup tolerance any_order share_process plain_assertions files"""
"""Columns that any format can have: ids, solutions, the code of a sample, and fields of a job."""
_OF_ASSERTIONS = """test test_code tests prompt complete_prompt suffix entry_point declaration stop_tokens
    code solution_code import_statement test_imports test_setup_code test_setup"""
_OF_TEST_LIST = """test test_list test_cases unit_tests inferences output tests_execution_status
    code test_imports test_setup_code test_setup"""


class Format(Enum):
    TESTS_ALONE = "tests alone", ""
    CONTINUATION = "assertions behind a prompt, as in HumanEval", _OF_ASSERTIONS
    ASSERTIONS = "assertions for a whole program, without a prompt", _OF_ASSERTIONS
    TEST_LIST = "a list of assertions, as in MBPP", _OF_TEST_LIST
    CRUXEVAL = "CRUXEval", "code input output"
    APPS = "APPS, TACO or open-r1", "input_output verification_info solutions gold_standard_solution"
    LIVE_CODE_BENCH = "LiveCodeBench", "public_test_cases private_test_cases metadata"
    CODE_CONTESTS = "CodeContests", "public_tests private_tests generated_tests solutions input_file output_file"

    def __init__(self, title: str, columns: str) -> None:
        self.title = title
        self._columns = {*columns.split(), *_COMMON.split()}

    def ignored(self, columns: Iterable[str]) -> tuple[str, ...]:
        if self is Format.TESTS_ALONE:
            # The cluster gets all others, and refuses those that it does not know.
            return tuple(name for name in columns if name == "prompt")
        return tuple(sorted(str(name) for name in columns if name not in self._columns))
