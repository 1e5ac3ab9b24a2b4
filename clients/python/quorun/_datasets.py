"""Translates the tests of data sets into the fields of a job."""

import json
from collections.abc import Mapping, Sequence
from typing import Any

Fields = dict[str, Any]
CHECKS = {"expected", "expected_base64", "expected_sha256", "returns", "assertion"}


def plain(value: Any) -> Any:
    """Replaces NumPy's arrays and OmegaConf's containers with lists and dictionaries."""
    if hasattr(value, "tolist"):
        value = value.tolist()
    if isinstance(value, Mapping):
        return {key: plain(item) for key, item in value.items()}
    return [plain(item) for item in value] if isinstance(value, Sequence) and not isinstance(value, str) else value


def readings(tests: object) -> list[Fields]:
    """Returns the job's fields for each way to read the tests. Only the form of APPS can have two."""
    try:
        found = _translate(json.loads(tests) if isinstance(tests, str) else plain(tests))
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise ValueError(f"the tests cannot be read ({error!r}): {tests!r:.200}") from error
    fields = found[0]
    if not fields.get("tests") and "problem" not in fields:
        raise ValueError(f"there are no test cases in {tests!r:.200}")
    checker = fields.get("checker")
    if "interactor" not in fields and not (isinstance(checker, dict) and checker.get("type") == "program"):
        for index, case in enumerate(fields.get("tests", [])):
            if not CHECKS & case.keys():
                raise ValueError(f"test case {index} expects nothing, so any program would pass it")
    return found


def _translate(tests: Any) -> list[Fields]:
    fields: Fields = {"tests": tests} if isinstance(tests, list) else _present(tests)
    if any(fields.get("assert_case", [])):
        if any(fields.get("inputs", [])) or any(fields.get("outputs", [])):
            raise ValueError("assert_case cannot be combined with inputs or outputs")
        fields = {"tests": fields["assert_case"]}
    elif "inputs" in fields:
        if len(fields["inputs"]) != len(fields["outputs"]):
            raise ValueError("inputs and outputs differ in length")
        pairs = list(zip(fields["inputs"], fields["outputs"], strict=True))
        if fields.get("fn_name"):
            return _calls(fields["fn_name"], pairs)
        fields = {"tests": [{"stdin": _text(stdin), "expected": _text(expected)} for stdin, expected in pairs]}
    if "tests" in fields:
        fields["tests"] = [{"assertion": case} if isinstance(case, str) else _present(case) for case in fields["tests"]]
    return [fields]


def _present(row: Fields) -> Fields:
    """Removes the nulls with which Arrow gives all rows the same fields. A function may return null."""
    return {key: value for key, value in row.items() if value is not None or (key == "returns" and row.get("arguments") is not None)}


def _text(lines: Any) -> Any:
    return "".join(f"{line}\n" for line in lines) if isinstance(lines, list) else lines


def _calls(function: str, pairs: list[tuple[Any, Any]]) -> list[Fields]:
    if all(isinstance(arguments, str) for arguments, _ in pairs):
        found = [[([json.loads(line) for line in text.split("\n") if line.strip()], json.loads(value)) for text, value in pairs]]
    elif all(isinstance(value, list) and len(value) == 1 for _, value in pairs):
        # APPS wraps the results of some problems in a list, and does not say of which.
        found = [[(arguments, value[0]) for arguments, value in pairs], pairs]
    else:
        found = [pairs]
    return [{"function": function, "tests": [{"arguments": arguments, "returns": value} for arguments, value in calls]} for calls in found]
