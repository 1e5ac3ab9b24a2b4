"""Requests of the warden, and the answers to them.

`sandbox/warden/src/template.rs` is the other side.

A request stays in one buffer. The template reads only its action, so that nothing of a job is left
when the buffer is erased.
"""

import os
import sys

from . import libc

SOCKET = 3

IMPORT, RUN, SPARE = range(3)

HAS_SPARES = 1
"""The first answer."""

# Places of the words of `struct request` in hook.c.
ACTION = 0
USER = 1
HAS_TERMINAL = 2
LIMITS = 3
SIZES = 21
TEXT = 24

MAX_TEXT = 64 << 10
NO_RESOURCE = 2**64 - 1
MOST_DESCRIPTORS = 4
CONTROL_HEADER_SIZE = 16
DESCRIPTOR_SIZE = 4
MSG_CMSG_CLOEXEC = 0x40000000
EINTR = 4

recvmsg = libc.bind("recvmsg", 3)
memset = libc.bind("memset", 3, None)


class Request:
    """The last request."""

    def __init__(self) -> None:
        self.words = (libc.Word * (TEXT + MAX_TEXT // libc.WORD_SIZE))()
        self.text = (libc.Char * MAX_TEXT).from_buffer(self.words, TEXT * libc.WORD_SIZE)
        self.length = 0
        self.descriptors: list[int] = []
        self.control = (libc.Int * (CONTROL_HEADER_SIZE // DESCRIPTOR_SIZE + MOST_DESCRIPTORS))()
        self.vector = libc.make_words(libc.address_of(self.words), len(self.words) * libc.WORD_SIZE)
        self.message = libc.make_words(0, 0, libc.address_of(self.vector), 1, libc.address_of(self.control), 0, 0)

    def receive(self) -> None:
        """Waits for the next request. Ends the process if the warden has closed the socket."""
        # The kernel replaces `msg_controllen`, and leaves `cmsg_len` as it is if there are no
        # descriptors.
        self.message[5] = len(self.control) * DESCRIPTOR_SIZE
        self.control[0] = 0
        self.length = recvmsg(SOCKET, self.message, MSG_CMSG_CLOEXEC)
        while self.length < 0 and libc.errno() == EINTR:
            self.length = recvmsg(SOCKET, self.message, MSG_CMSG_CLOEXEC)
        if self.length < TEXT * libc.WORD_SIZE:
            os._exit(0)
        self.descriptors = self.control[CONTROL_HEADER_SIZE // DESCRIPTOR_SIZE : self.control[0] // DESCRIPTOR_SIZE]

    def erase(self) -> None:
        memset(self.words, 0, self.length)
        self.length = 0
        while self.descriptors:
            os.close(self.descriptors.pop())

    @property
    def action(self) -> int:
        return int(self.words[ACTION])

    @property
    def user(self) -> int:
        return int(self.words[USER])

    @property
    def has_terminal(self) -> bool:
        return bool(self.words[HAS_TERMINAL])

    def read_limits(self) -> list[list[int]]:
        """Returns the resources with their soft and hard limits."""
        return [self.words[place : place + 3] for place in range(LIMITS, SIZES, 3) if self.words[place] != NO_RESOURCE]

    def read_name(self) -> bytes:
        """Returns the working directory, or the name of the module to import."""
        return bytes(self.text.value)

    def read_command(self) -> tuple[int, bytes, bytes]:
        """Returns the address of the arguments, the arguments, and the environment that follows
        them.

        Each string ends with NUL.
        """
        start, arguments, environment = self.words[SIZES:TEXT]
        middle = start + arguments
        return libc.address_of(self.text) + start, self.text[start:middle], self.text[middle : middle + environment]


def answer(number: int) -> None:
    os.write(SOCKET, number.to_bytes(libc.WORD_SIZE, sys.byteorder, signed=True))
