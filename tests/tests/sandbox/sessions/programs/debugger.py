"""Runs a command as its tracer, passes its signals on, and prints those that a debugger would stop for."""

import ctypes
import os
import signal
import sys

TRACEME = 0
CONT = 7
EXPECTED = signal.SIGSTOP if os.environ.get("BLOCKS_SIGNALS") else signal.SIGURG
libc = ctypes.CDLL(None)

if (child := os.fork()) == 0:
    if libc.ptrace(TRACEME, 0, None, None) == 0:
        os.execvp(sys.argv[1], sys.argv[1:])
    os._exit(1)
os.waitpid(child, 0)
libc.ptrace(CONT, child, None, None)
while os.WIFSTOPPED(status := os.waitpid(child, 0)[1]):
    if os.WSTOPSIG(status) != EXPECTED:
        print(os.WSTOPSIG(status), flush=True)
    libc.ptrace(CONT, child, None, ctypes.c_void_p(os.WSTOPSIG(status)))
print("ended", flush=True)
