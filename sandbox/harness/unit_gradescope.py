"""Stands in for the modules of gradescope-utils that tests import. The decorators leave their values for unit_python.py."""

import functools
import os
import sys
from collections.abc import Callable
from typing import Any

Decorator = Callable[[Any], Any]


def _marking(**values: Any) -> Decorator:
    def decorate(test: Any) -> Any:
        # Decorators copy the attribute, and so share the dictionary.
        vars(test).setdefault("gradescope", {}).update(values)
        return test

    return decorate


def _with_setter(parameter: str, **values: Any) -> Decorator:
    def decorate(test: Any) -> Any:
        own = _marking(**values)(test).gradescope

        @functools.wraps(test)
        def wrapper(*arguments: Any) -> Any:
            return test(*arguments, **{parameter: lambda value: own.update({parameter: value})})

        return wrapper

    return decorate


def weight(val: float) -> Decorator:
    return _marking(weight=val)


def partial_credit(weight: float) -> Decorator:
    return _with_setter("set_score", weight=weight, partial=True)


def leaderboard(column_name: str, sort_order: str = "desc") -> Decorator:
    return _with_setter("set_leaderboard_value", leaderboard=True)


def visibility(val: str) -> Decorator:
    return _marking(hidden=val != "visible")


def hide_errors(val: str = "Test failed") -> Decorator:
    return _marking(message=val)


def tags(*values: Any) -> Decorator:
    return _marking()


number = tags


def check_submitted_files(paths: list[str], base: str = ".") -> list[str]:
    return [path for path in paths if not os.path.isfile(os.path.join(base, path))]


def install() -> None:
    """Makes this module each of those that it stands in for."""
    own = sys.modules[__name__]
    for name in "", ".autograder_utils", ".autograder_utils.decorators", ".autograder_utils.files":
        sys.modules[f"gradescope_utils{name}"] = own
    vars(own).update(autograder_utils=own, decorators=own, files=own)
