"""What the interpreter has noted in C at its start, and what must differ for each program."""

import os
import sys

from . import libc

CONFIG_WORDS = 80
"""More than the size of `PyConfig` in any version. The rest of the interpreter's state follows it."""
UNBUFFERED = 2

decode = libc.bind("Py_DecodeLocale", 2, libc.Word)
setvbuf = libc.bind("setvbuf", 4)
streams = [libc.find_variable(name) for name in ("stdin", "stdout", "stderr")]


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
    """The fields of `PyConfig` by which Python finds its program. Their places depend on the version, so they are found by content."""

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
        """Python puts the folder of this file into sys.path."""

    def set_program(self, name: str, path: str) -> None:
        self.first_argument.value = decode(os.fsencode(name), None)
        self.run_filename.value = decode(os.fsencode(path), None)


class StackGuard:
    """The bounds of the stack, within which Python keeps recursion from 3.14 on."""

    def __init__(self, limit: int) -> None:
        self.protect = libc.bind("PyUnstable_ThreadState_SetStackProtection", 3)
        self.thread = libc.bind("PyThreadState_Get", 0, libc.Word)()
        attributes = (libc.Word * 16)()
        bottom = libc.make_words(0)
        size = libc.make_words(0)
        if libc.bind("pthread_getattr_np", 2)(libc.bind("pthread_self", 0, libc.Word)(), attributes):
            raise RuntimeError("unknown stack")
        libc.bind("pthread_attr_getstack", 3)(attributes, bottom, size)
        self.top = bottom[0] + size[0]
        self.reserved = limit - size[0]
        """Bytes above the top that count for the limit."""

    def set_limit(self, limit: int) -> None:
        size = limit - self.reserved
        self.protect(self.thread, self.top - size, size)


def unbuffer_streams() -> None:
    """Does for the streams of C what PYTHONUNBUFFERED does."""
    for stream in streams:
        setvbuf(stream.value, None, UNBUFFERED, 0)
