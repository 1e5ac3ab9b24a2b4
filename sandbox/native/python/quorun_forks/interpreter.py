"""What the interpreter has noted in C at its start, and what must differ for each program."""

import os
import sys

from . import libc

CONFIG_WORDS = 80
"""More than the size of `PyConfig` in any version.

The rest of the interpreter's state follows it.
"""
UNBUFFERED = 2

decode = libc.bind("Py_DecodeLocale", 2, libc.Word)
setvbuf = libc.bind("setvbuf", 4)
streams = [libc.find_variable(name) for name in ("stdin", "stdout", "stderr")]
if sys.version_info >= (3, 14):
    get_thread_state = libc.bind("PyThreadState_Get", 0, libc.Word)
    initialize_recursion_limits = libc.bind("_Py_InitializeRecursionLimits", 1, None)


def read_memory(memory: int, address: int, size: int) -> bytes:
    """Returns nothing if the number is no address."""
    try:
        return os.pread(memory, size, address)
    except (OSError, OverflowError):
        return b""


def is_text_at(memory: int, address: int, text: str) -> bool:
    # A codec would import its module.
    wide = b"".join(ord(character).to_bytes(4, sys.byteorder) for character in text + "\0")
    return read_memory(memory, address, len(wide)) == wide


class Config:
    """The fields of `PyConfig` by which Python finds its program.

    Their places depend on the version, so they are found by content.
    """

    def __init__(self, path: str) -> None:
        start = libc.bind("_Py_GetConfig", 0, libc.Word)()
        words = [libc.Word.from_address(start + libc.WORD_SIZE * index) for index in range(CONFIG_WORDS)]
        memory = os.open("/proc/self/mem", os.O_RDONLY)
        paths = [word for word in words if is_text_at(memory, word.value, path)]
        # A list is its length and the address of its items.
        lists = [words[index + 1].value for index, length in enumerate(words[:-1]) if length.value == 1]
        items = [libc.Word.from_address(address) for address in lists if read_memory(memory, address, libc.WORD_SIZE)]
        names = [item for item in items if is_text_at(memory, item.value, sys.argv[0])]
        os.close(memory)
        if len(paths) != 1 or len(names) != 1:
            raise RuntimeError("unknown layout of PyConfig")
        self.run_filename = paths[0]
        self.first_argument = names[0]
        """Python puts the directory of this file into sys.path."""

    def set_program(self, name: str, path: str) -> None:
        self.first_argument.value = decode(os.fsencode(name), None)
        self.run_filename.value = decode(os.fsencode(path), None)


def measure_stack() -> None:
    """Lets Python read the stack's limit again. From 3.14 on, it keeps recursion within that."""
    if sys.version_info >= (3, 14):
        initialize_recursion_limits(get_thread_state())


def unbuffer_streams() -> None:
    """Does for the streams of C what PYTHONUNBUFFERED does."""
    for stream in streams:
        setvbuf(stream.value, None, UNBUFFERED, 0)
