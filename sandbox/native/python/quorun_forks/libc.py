"""Functions and variables of the C library and of the interpreter.

It uses only the compiled half of `ctypes`. The other half imports modules, and a template must not
have any that it cannot hide. Structures are arrays of words, as they are laid out on the 64-bit,
little-endian processors of `CALL_NUMBERS`.
"""

import _ctypes
import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

ctypes: "Any" = _ctypes

WORD_SIZE = 8
CALL_NUMBERS = {"x86_64": (56, 273, 274), "aarch64": (220, 99, 100)}

if sys.maxsize != 2**63 - 1 or os.uname().machine not in CALL_NUMBERS:
    raise RuntimeError("unknown processor")

SYS_CLONE, SYS_SET_ROBUST_LIST, SYS_GET_ROBUST_LIST = CALL_NUMBERS[os.uname().machine]
SYS_CLOSE_RANGE = 436
SYS_LANDLOCK_CREATE_RULESET = 444
SYS_LANDLOCK_ADD_RULE = 445
SYS_LANDLOCK_RESTRICT_SELF = 446

Char: "Any" = type("Char", (ctypes._SimpleCData,), {"_type_": "c"})
Int: "Any" = type("Int", (ctypes._SimpleCData,), {"_type_": "i"})
Word: "Any" = type("Word", (ctypes._SimpleCData,), {"_type_": "L"})
Pointer: "Any" = type("Pointer", (ctypes._SimpleCData,), {"_type_": "P"})
# A call keeps the interpreter's lock.
Function: "Any" = type("Function", (ctypes.CFuncPtr,), {"_flags_": ctypes.FUNCFLAG_PYTHONAPI | ctypes.FUNCFLAG_USE_ERRNO})

PROCESS = ctypes.dlopen(None)


def bind(name: str, argument_count: int, result: "Any" = Int) -> "Any":
    """Returns a function whose arguments are numbers, bytes or arrays."""
    function = Function(ctypes.dlsym(PROCESS, name))
    function.argtypes = [Pointer] * argument_count
    function.restype = result
    return function


def find_variable(name: str) -> "Any":
    return Word.from_address(ctypes.dlsym(PROCESS, name))


def make_words(*values: int) -> "Any":
    return (Word * len(values))(*values)


def address_of(data: "Any") -> int:
    return int(ctypes.addressof(data))


def errno() -> int:
    return int(ctypes.get_errno())


def check(result: int) -> int:
    """Returns the result of a call, or raises its error."""
    if result < 0:
        raise OSError(errno(), os.strerror(errno()))
    return result


syscall = bind("syscall", 6)
prctl = bind("prctl", 5)
environ = find_variable("environ")


def list_environment() -> list[int]:
    """Returns the addresses of the environment's variables."""
    addresses: list[int] = []
    while environ.value and (address := Word.from_address(environ.value + WORD_SIZE * len(addresses)).value):
        addresses.append(address)
    return addresses
