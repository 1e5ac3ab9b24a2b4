"""Translates the rows of data sets into the fields of a job.

`quorun eval` does the same in node/cli/src/eval/forms.rs. The examples in tests/tests/calls/forms.json hold both to the same results.
"""

import ast
import base64
import json
import pickletools
import re
import zlib
from collections.abc import Mapping, Sequence
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path
from typing import Any

from ._formats import Format
from ._prompt import Prompt
from ._syntax import defined_names, facts, prepended, words
from .markdown import best_block, dedented, extract_code, family, with_helpers

Fields = dict[str, Any]
CHECKS = {"expected", "expected_base64", "expected_sha256", "returns", "assertion"}
OPTIONS = {"language", "limits", "checker", "setup", "tolerance", "any_order", "share_process", "plain_assertions", "files"}
"""Fields of a job that apply in the row of a benchmark. Its other columns describe the problem."""
DESCRIPTIONS = {"task_id", "question_id", "problem_id", "id", "name", "prompt", "canonical_solution", "solution", "completion", "code_list"}
"""Fields that other rows can have beside those of a job."""
EMPTY_PROGRAM = ";"
MAX_SOLUTIONS = 3
CPU_MS = 10_000
MAX_UNPACKED = 2**30
MAX_NAMES = 1000


@cache
def program(name: str) -> str:
    return (Path(__file__).parent / "programs" / f"{name}.py").read_text()


@dataclass
class Tests:
    """The tests of a row, and how an answer becomes their program."""

    language: str
    readings: list[Fields] = field(default_factory=list)
    """Fields of a job for each way to read the tests. Only the form of APPS can have two."""
    format: Format = Format.TESTS_ALONE
    ignored: tuple[str, ...] = field(default=(), repr=False)
    """Columns of the row that its format does not read."""
    prompt: str = ""
    closing: str = ""
    """Code before and behind the body of a function."""
    entry_point: str = ""
    has_numpy: bool = False
    """An answer can use NumPy without an import."""
    preamble: str = ""
    """Code before any answer."""
    start: str = ""
    """Call in programs/start_answer.py that starts the answer, if it is not run by itself."""
    is_value: bool = False
    """The answer is a value that a function is predicted to return."""
    solutions: list[str] = field(default_factory=list)
    """The row's own first solutions, as whole programs."""
    crate_imports: list[str] = field(default_factory=list)
    """Lines of the prompt that import crates of Rust. They are removed, because there are no crates."""
    doubt: str = ""
    """Why a right answer can fail, although the tests can be run."""
    with_lists: "Tests | None" = None
    """The same tests with lists in the place of tuples, since a row may write a list that way."""

    def read_prompt(self) -> Prompt:
        return Prompt(self.prompt, self.entry_point, family(self.language))

    def lacks_prompt_of(self, answer: str) -> bool:
        """Returns whether an answer is the body of a function, although the row has no known prompt."""
        first = next(filter(str.strip, answer.splitlines()), "")
        return self.format is Format.ASSERTIONS and first.startswith(("  ", "\t")) and "```" not in answer

    def bare_prompt(self) -> str:
        """Returns the prompt as a program whose function does nothing, if it is in Python."""
        if family(self.language) != "python" or not self.read_prompt().function:
            return ""
        prompt = self.prompt.rstrip()
        return self.source(f"{prompt}{' pass' if prompt.endswith(':') else ''}\n")

    @property
    def can_become_plain(self) -> bool:
        """Whether the tests are assertions whose mode is left to a trial."""
        fields = self.readings[0]
        return "plain_assertions" not in fields and ("setup" in fields or any("assertion" in case for case in fields.get("tests", [])))

    def with_plain_assertions(self) -> "Tests":
        return replace(self, readings=[fields | {"plain_assertions": True} for fields in self.readings])

    def programs_in_blocks(self, answer: str) -> list[str]:
        """Returns the programs in the blocks of an answer, with what they need of the prompt. The likeliest comes first."""
        prompt = self.read_prompt()
        block = best_block(answer, self.language, lambda: prompt.function or self._test_code())
        if not block.strip():
            return []
        is_body = block.lstrip("\r\n").startswith((" ", "\t")) and prompt.function not in defined_names(block, prompt.family)
        if is_body and prompt.function in defined_names(self.prompt, prompt.family):
            return [self.prompt + block + self.closing]
        return [prompt.joined(code) for code in (dedented(block), with_helpers(block, answer, self.language)) if code]

    def _test_code(self) -> str:
        fields = self.readings[0]
        assertions = (case.get("assertion", "") for case in fields.get("tests", []))
        return "\n".join([fields.get("function", ""), self.start, *assertions, fields.get("setup", "")])

    def source(self, answer: str) -> str:
        if self.is_value:
            value = answer.partition("==")[2] if answer.lstrip().startswith("assert ") else answer
            return f"answer = (\n{value}\n)"
        # Its import takes longer than most tests.
        numpy = "import numpy, numpy as np\n" if self.has_numpy and words(answer) & {"np", "numpy"} else ""
        for line in self.crate_imports:
            answer = answer.replace(line, "")
        return prepended(self.preamble + numpy, answer)

    def lacks_crate(self, code: str) -> str | None:
        """Returns why code cannot be compiled, if it uses a crate that the prompt imports."""
        for line in self.crate_imports:
            path = line.removeprefix("use ").rstrip(";").split("::")
            if any(re.search(rf"\b{re.escape(part)}::", code) for part in path):
                return f"it needs the crate {path[0]}, and Rust has no crates here"
        return None

    def stand_in(self, is_equal: bool) -> str:
        """Returns a program that solves nothing. If functions need no types, it has each one that the tests can ask for."""
        names = " ".join(list(dict.fromkeys(re.findall(r"[^\W\d]\w*", self._test_code())))[:MAX_NAMES])
        if family(self.language) == "python":
            return f"{program('stand_in')}\ndefine({names!r}, {is_equal})\n"
        return str(facts(family(self.language)).get("stand_in", EMPTY_PROGRAM)).replace("NAMES", names)


class _Tuple(list[Any]):
    """A tuple of a row. It is read as a list, but stays a tuple as the argument of a function in Python."""

    def __repr__(self) -> str:
        return repr(tuple(self))


def plain(value: Any) -> Any:
    """Replaces NumPy's arrays and OmegaConf's containers with lists and dictionaries."""
    if hasattr(value, "tolist"):
        value = value.tolist()
    if isinstance(value, Mapping):
        return {key.item() if hasattr(key, "item") else key: plain(item) for key, item in value.items()}
    if isinstance(value, tuple):
        return _Tuple(map(plain, value))
    return [plain(item) for item in value] if isinstance(value, Sequence) and not isinstance(value, (bytes, str)) else value


def is_missing(value: object) -> bool:
    """Returns whether a value is the null of Arrow or of pandas."""
    return value is None or (isinstance(value, float) and str(value) == "nan")


def read(value: object, options: Fields) -> Tests:
    """Reads a row. Its own fields replace the `options`, and those replace what its form implies."""
    try:
        row = _with_test_list(_row(plain(value)))
        tests = Tests(_language(row, options["language"]))
        own = _benchmark(row, tests)
        tests.ignored = tests.format.ignored(row)
        if own is None:
            own = _cases({name: item for name, item in row.items() if name not in DESCRIPTIONS}, tests, options["language"])
        tests.solutions = _texts(tests.solutions) or _texts([row.get("solution") or row.get("canonical_solution")])

        for place, implied in enumerate(tests.readings):
            parts = [{} if "problem" in own else {"limits": {"cpu_ms": CPU_MS}}, implied, options, own]
            fields = {name: item for part in parts for name, item in part.items()} | {"language": tests.language}
            fields["limits"] = {name: item for part in parts for name, item in _present(part.get("limits") or {}).items()}
            if "setup" in implied and fields["setup"] != implied["setup"]:
                fields["setup"] = f"{implied['setup']}\n{fields['setup']}"
            tests.readings[place] = fields
        _require_checks(tests.readings[0])
        _keep_arguments(tests)
    except (ValueError, LookupError, TypeError, AttributeError, zlib.error) as error:
        reason = error if type(error) is ValueError else repr(error)
        raise ValueError(f"the tests cannot be read: {reason}") from error
    return tests


def _texts(solutions: Any) -> list[str]:
    """Returns the first solutions in a field that has one or a list."""
    return [code for code in (solutions if isinstance(solutions, list) else [solutions]) if isinstance(code, str) and code][:MAX_SOLUTIONS]


def _is_json(value: Any, lacking: tuple[type, ...]) -> bool:
    """Returns whether a value has only strings as keys, and none of the `lacking` types."""
    if isinstance(value, lacking):
        return False
    if isinstance(value, dict):
        return all(isinstance(key, str) and _is_json(item, lacking) for key, item in value.items())
    return not isinstance(value, list) or all(type(item) in (int, str) or _is_json(item, lacking) for item in value)


def _keep_arguments(tests: Tests) -> None:
    """Sends arguments that JSON would change as literals of Python. In most other languages, the parameters' types restore them."""
    cases = [case for fields in tests.readings for case in fields.get("tests", []) if isinstance(case.get("arguments"), list)]
    arguments = [list(case["arguments"]) for case in cases]
    if family(tests.language) == "ruby" and not _is_json(arguments, ()):
        tests.doubt = "an argument has a key that is no string, which a function in Ruby gets as a string"
    if family(tests.language) != "python" or _is_json(arguments, (_Tuple, bytes, complex, set)):
        return
    if _is_json(arguments, (bytes, complex, set)):
        tests.with_lists = deepcopy(tests)

    for case, values in zip(cases, arguments, strict=True):
        literal = repr(values)
        try:
            ast.literal_eval(literal)
        except (SyntaxError, ValueError):
            raise ValueError(f"these arguments are neither JSON nor literals of Python: {literal[:200]}") from None
        case["arguments"] = [literal]

    start = tests.start or f"graded = load_by_path({json.dumps(tests.readings[0]['function'])})"
    tests.start = f"{start}\ngraded = with_literals(graded)"
    for fields in tests.readings:
        fields["function"] = "graded"


def _with_test_list(row: Fields) -> Fields:
    """Gives a row of AceCode or OpenCodeInstruct the columns of MBPP. An answer that has passed all tests is its solution."""
    if "test_cases" in row and row.keys() & {"inferences", "context_messages"}:
        assertions = row["test_cases"]
        answer = next((item["completion"] for item in row.get("inferences", []) if item.get("pass_rate") == 1), "")
    elif row.keys() >= {"unit_tests", "input", "output"}:
        assertions = row["unit_tests"]
        answer = row["output"] if set(_embedded(row.get("tests_execution_status")) or []) == {"pass"} else ""
    else:
        return row
    block = best_block(answer, "python", lambda: "\n".join(_embedded(assertions)))
    return row | {"test_list": assertions, "code": dedented(block) or answer}


def _require_checks(fields: Fields) -> None:
    if not (fields.get("tests") or "problem" in fields or "unit_tests" in fields):
        raise ValueError("there are no test cases")
    checker = fields.get("checker")
    if "interactor" not in fields and not (isinstance(checker, dict) and checker.get("type") == "program"):
        for index, case in enumerate(fields.get("tests", [])):
            if not CHECKS & case.keys():
                raise ValueError(f"test case {index} expects nothing, so any program would pass it")


def _row(value: Any) -> Fields:
    """Returns the fields of a row. Text that is no JSON is code."""
    if isinstance(value, str):
        value = json.loads(value) if re.match(r'\s*(\{|\[\s*["{\]])', value) else [value]
    return {"tests": value} if isinstance(value, list) else _present(value)


def _present(row: Fields) -> Fields:
    """Removes the nulls with which Arrow gives all rows the same fields. A function may return null."""
    may_be_null = {"returns": "arguments", "output": "input"}
    return {key: value for key, value in row.items() if not is_missing(value) or row.get(may_be_null.get(key, "")) is not None}


def _language(row: Fields, default: str) -> str:
    prefix, slash, _ = str(row.get("task_id", "")).partition("/")
    is_mceval = "signature" in row and "level" in row
    # McEval and HumanEvalPack have the language only in their ids.
    is_in_id = slash and (facts(family(prefix)) or is_mceval)
    name: str = row.get("language", family(prefix) if is_in_id else default).lower()
    name = "go" if name == "go_test.go" else name
    return default if name == family(default) else name


def _embedded(value: Any) -> Any:
    """Reads a field that may be JSON within a string, or LiveCodeBench's packed form of that."""
    if not isinstance(value, str):
        return value
    if value and not value.lstrip().startswith(("[", "{")):
        # The pickle is only taken apart, so it cannot run code.
        pickle = zlib.decompressobj().decompress(base64.b64decode(value), MAX_UNPACKED)
        value = [text for _, text, _ in pickletools.genops(pickle) if isinstance(text, str)][0]  # noqa: RUF015
    return json.loads(value) if value else None


def _benchmark(row: Fields, tests: Tests) -> Fields | None:
    """Reads the row of a benchmark, and returns its fields for the job. Returns None for other rows."""
    own = {name: row[name] for name in OPTIONS & row.keys()}
    if "plus_input" in row:
        raise ValueError("plus_input has no expected values; take the file that EvalPlus publishes as OriginFmt")
    if "public_test_cases" in row:
        tests.format = Format.LIVE_CODE_BENCH
        _live_code_bench(row, tests)
    elif "public_tests" in row:
        tests.format = Format.CODE_CONTESTS
        _code_contests(row, tests)
    elif row.keys() & {"test", "test_code", "test_list"} or row.keys() >= {"tests", "stop_tokens"}:
        _assertions(row, tests)
    elif row.keys() >= {"code", "input", "output"}:
        tests.format = Format.CRUXEVAL
        tests.is_value = True
        tests.solutions = [row["output"]]
        tests.readings = [{"tests": [{"assertion": f"assert answer == (\n{row['output']}\n)"}]}]
    elif inner := row.get("verification_info") or row.get("input_output"):
        tests.format = Format.APPS
        tests.solutions = _texts(row.get("solution") or row.get("canonical_solution")) or _listed_solutions(row, tests.language)
        own = _cases(_row(inner) | own, tests, tests.language)
        if "verification_info" not in row:
            _apps(tests, "taco" if "skill_types" in row else "apps")
    else:
        return None
    return own


def _listed_solutions(row: Fields, language: str) -> list[str]:
    """Returns the first solutions of APPS or TACO, which are in Python, or that of open-r1."""
    with suppress(ValueError, LookupError, TypeError, zlib.error):
        if family(language) == "python" and (solutions := _texts(_embedded(row["solutions"]))):
            return solutions
    return [extract_code(row.get("gold_standard_solution", ""), language)]


def _assertions(row: Fields, tests: Tests) -> None:
    test = row.get("test") or row.get("test_code") or row.get("tests") or ""
    entry_point = row.get("entry_point", "")
    prompt = "" if "test_list" in row else row.get("complete_prompt") or row.get("prompt", "")
    known = facts(family(tests.language))
    declaration = row.get("declaration", "")
    is_humaneval_x = "declaration" in row and "buggy_solution" not in row
    if is_humaneval_x and family(tests.language) == "rust" and not defined_names(prompt, "rust"):
        prompt = declaration + prompt

    tests.format = Format.TEST_LIST if "test_list" in row else Format.CONTINUATION if prompt else Format.ASSERTIONS

    # In HumanEval-Infilling, a completion fills a gap.
    tests.closing = row.get("suffix", "")
    if "stop_tokens" in row and test.lstrip().startswith("}"):
        # MultiPL-E's tests close the function of a completion.
        test = test.lstrip()[1:]
        tests.closing = "\n}"
    if family(tests.language) == "python":
        if "class TestCases(" in test:
            test += "\nimport unittest\nunittest.main(defaultTest='TestCases')"
        elif entry_point and "def check(" in test and "\ncheck(" not in test:
            test += "\ncheck()" if entry_point == "none" else f"\ncheck({entry_point})"

    if entry_point.startswith("Solution()"):
        # LeetCodeDataset's prompt has the imports and classes that a solution assumes.
        tests.preamble = prompt + "\n"
        tests.solutions = _texts(row.get("completion"))
    else:
        line_end = "\n" if ("signature" in row or prompt.endswith(('"""', "'''"))) and "suffix" not in row else ""
        tests.prompt = prompt + line_end
        tests.entry_point = entry_point
        completed = [tests.prompt + body + tests.closing for body in _texts(row.get("canonical_solution"))]
        tests.solutions = completed or _texts(row.get("code") or row.get("solution_code"))

    # ClassEval lists the imports that its harness adds.
    tests.preamble += "".join(f"{line}\n" for line in _embedded(row.get("import_statement")) or [])
    # The last column is that of DeepSeek-Coder's contests.
    if is_humaneval_x or row.keys() & {"buggy_solution", "prompt_sft"}:
        tests.preamble += known.get("usual_imports", "") + ("from functools import *\n" if "prompt_sft" in row else "")
        tests.has_numpy = family(tests.language) == "python"
    if standard := "|".join(known.get("standard_crates", ())):
        tests.crate_imports = re.findall(rf"^[ \t]*(use (?!(?:{standard})[:;]).*;)[ \t\r]*$", prompt, re.MULTILINE)
        if reason := tests.lacks_crate(test):
            raise ValueError(reason)

    setup = [*(_embedded(row.get("test_imports")) or []), row.get("test_setup_code") or row.get("test_setup", "")]
    assertions = [test] if test else _embedded(row.get("test_list")) or []
    tests.readings = [{"setup": "\n".join(setup), "share_process": True, "tests": [{"assertion": code} for code in assertions]}]
    if "equality" in known and known["equality"] in prompt:
        tests.readings[0]["plain_assertions"] = True
    if "<openssl/" in prompt:
        tests.readings[0]["compile_args"] = ["-lcrypto"]


def _pairs(row: Fields, name: str, first: str, second: str) -> list[tuple[Any, Any]]:
    """Reads a table of CodeContests with two columns. It is a list of objects, or an object with two lists."""
    table = _embedded(row.get(name)) or []
    if isinstance(table, list):
        return [(item.get(first), item.get(second)) for item in table]
    if len(table[first]) != len(table[second]):
        raise ValueError(f"{first} and {second} of {name} differ in length")
    return list(zip(table[first], table[second], strict=True))


def _code_contests(row: Fields, tests: Tests) -> None:
    if name := row.get("input_file") or row.get("output_file"):
        raise ValueError(f"its programs use the file {name} in place of stdin or stdout")

    pairs = [pair for kind in ("public", "private", "generated") for pair in _pairs(row, f"{kind}_tests", "input", "output")]
    cases = [_present({"stdin": stdin, "expected": expected}) for stdin, expected in pairs]
    checker = {"type": "floats", "absolute": 1e-5, "case_sensitive": False}
    tests.readings = [{"checker": checker, "limits": {"memory_kb": 2**20}, "tests": cases}]

    names = facts(family(tests.language)).get("in_code_contests", ())
    tests.solutions = [code for language, code in _pairs(row, "solutions", "language", "solution") if language in names]


def _live_code_bench(row: Fields, tests: Tests) -> None:
    if family(tests.language) != "python":
        raise ValueError("LiveCodeBench's grader runs only Python")
    cases = [case for name in ("public_test_cases", "private_test_cases") for case in _embedded(row.get(name)) or []]
    fields: Fields = {"limits": {"memory_kb": 2**20}}
    if name := (_embedded(row.get("metadata")) or {}).get("func_name"):
        tests.start = f"graded = load_function({json.dumps(name)})"
        calls = [{"arguments": _arguments(case["input"]), "returns": _numeric(json.loads(case["output"]))} for case in cases]
        fields |= {"function": "graded", "tolerance": 0, "share_process": True, "tests": calls}
    else:
        tests.start = "run_as_function()"
        fields["checker"] = {"type": "program", "language": "python", "source": program("compare_lines")}
        fields["tests"] = [{"stdin": case["input"], "expected": case["output"]} for case in cases]
    tests.readings = [fields]


def _apps(tests: Tests, grader: str) -> None:
    """Applies the rules of the grader of APPS, or of TACO, to cases that have been read."""
    is_python = family(tests.language) == "python"
    fields = tests.readings[-1]
    cases = fields.get("tests", [])
    limits = {"memory_kb": 2**20}

    def call(case: Fields, takes_first: bool) -> Fields:
        value = case["returns"]
        is_first = takes_first and isinstance(value, list) and bool(value)
        return {"arguments": [case["arguments"], is_first], "returns": _numeric(value[0] if is_first else value)}

    if any(isinstance(case.get("expected"), str) for case in cases):
        source = f"{program('compare_as_apps')}\njudge('{grader}')\n"
        checker = {"type": "program", "language": "python", "source": source, "limits": {"cpu_ms": 10_000, **limits}}
        fields |= {"checker": checker, "limits": limits}
        tests.start = f"run_script('{grader}')" if is_python else ""
    elif is_python and "function" in fields and all(isinstance(case.get("arguments"), list) for case in cases):
        tests.start = f"graded = load_for_apps({json.dumps(fields['function'])})"
        whole = [call(case, False) for case in cases]
        first = [call(case, True) for case in cases]
        # The usual reading comes first.
        found = [first, whole] if len(tests.readings) > 1 else [whole] if first == whole else [whole, first]
        tests.readings = [
            {"function": "graded", "tolerance": 0, "share_process": True, "limits": limits, "tests": calls} for calls in found
        ]


def _numeric(value: Any) -> Any:
    """Replaces true and false by the numbers that equal them in Python."""
    if isinstance(value, dict):
        return {key: _numeric(item) for key, item in value.items()}
    return list(map(_numeric, value)) if isinstance(value, list) else int(value) if isinstance(value, bool) else value


def _cases(row: Fields, tests: Tests, language: str) -> Fields:
    """Reads a row that has only tests and fields of a job. Returns the latter, which the cluster refuses if it does not know them."""
    if isinstance(row.get("tests"), (str, dict)):
        row = _row(row.pop("tests")) | row
    if "language" in row:
        tests.language = _language(row, language)
    function = row.pop("fn_name", "")
    inputs = row.pop("inputs", [])
    outputs = row.pop("outputs", [])
    assertions = row.pop("assert_case", [])
    lists = [cases for cases in (row.pop("tests", []), row.pop("test_cases", []), any(assertions) and assertions) if cases]
    if len(lists) > 1 or (lists and (any(inputs) or any(outputs))):
        raise ValueError("only one of tests, test_cases, assert_case, and inputs with outputs can be given")
    if len(inputs) != len(outputs):
        raise ValueError("inputs and outputs differ in length")
    cases = [{"assertion": case} if isinstance(case, str) else _present(case) for case in (lists[0] if lists else [])]
    pairs = [] if cases else list(zip(inputs, outputs, strict=True))
    if any("input" in case for case in cases):
        for case in cases:
            function = case.pop("fn_name", "") or (_embedded(case.pop("metadata", None)) or {}).get("func_name") or function
            if not function and {case.get("type"), case.get("testtype")} & {"functional", "function_call"}:
                raise ValueError("a test case calls a function, but none is named")
            if unknown := case.keys() - {"input", "output", "type", "testtype", "metadata"}:
                raise ValueError(f"a test case with input cannot have {min(unknown)}")
        pairs = [(case["input"], case["output"]) for case in cases]
    if function and pairs:
        tests.readings = [{"function": function, "tests": calls} for calls in _calls(pairs)]
    elif pairs:
        tests.start = "run_script()" if family(tests.language) == "python" else ""
        tests.readings = [{"tests": [_present({"stdin": _text(stdin), "expected": _text(expected)}) for stdin, expected in pairs]}]
    else:
        tests.readings = [{"tests": cases} if cases else {}]
    return row


def _text(lines: Any) -> Any:
    return "".join(f"{line if isinstance(line, str) else json.dumps(line)}\n" for line in lines) if isinstance(lines, list) else lines


def _arguments(text: str) -> list[Any]:
    return [json.loads(line) for line in text.split("\n") if line.strip()]


def _calls(pairs: list[tuple[Any, Any]]) -> list[list[Fields]]:
    if all(isinstance(arguments, str) for arguments, _ in pairs):
        found = [[(_arguments(text), json.loads(value)) for text, value in pairs]]
    elif all(isinstance(value, list) and len(value) == 1 for _, value in pairs):
        # APPS wraps the results of some problems in a list, and does not say of which.
        found = [[(arguments, value[0]) for arguments, value in pairs], pairs]
    else:
        found = [pairs]
    return [[{"arguments": arguments, "returns": value} for arguments, value in calls] for calls in found]
