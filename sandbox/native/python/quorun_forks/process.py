"""The fork of a program's process, and the steps that follow it.

They are those of hook.c and of the warden's `spawn/child.rs`.
"""

import os
import sys

from . import libc
from .libc import check, make_words, prctl, syscall
from .protocol import SOCKET, Request

# Stages of `spawn/child.rs`.
SESSION, REDIRECT, PARENT, OOM_SCORE, LIMITS, USER, DIRECTORY, PRIVILEGES, DESCRIPTORS, EXECUTE = range(10)

REPORT = 3
"""Place of the pipe for a stage that fails, among the descriptors of a request.

It follows stdin, stdout and stderr.
"""

AT_EXECFN = 31
CLONE_PARENT = 0x8000
CLONE_CHILD_CLEARTID = 0x200000
CLONE_CHILD_SETTID = 0x1000000
EINVAL = 22
LANDLOCK_ACCESS_FS_MAKE_BLOCK = 1 << 11
LANDLOCK_ACCESS_FS_REFER = 1 << 13
LANDLOCK_CREATE_RULESET_VERSION = 1
LANDLOCK_RULE_PATH_BENEATH = 1
PR_SET_PDEATHSIG = 1
PR_SET_DUMPABLE = 4
PR_SET_MM = 35
PR_SET_MM_MAP = 14
PR_GET_TID_ADDRESS = 40
RLIMIT_STACK = 3
RLIMIT_COUNT = 16
SIGKILL = 9
SIGCHLD = 17
TIOCSCTTY = 0x540E

MAP_FIELDS = 26, 27, 45, 46, 47, 47, 28, 48, 49, 50, 51
"""Fields of /proc/self/stat, counted from 1, in the order of `struct prctl_mm_map`."""
MAP_BREAK = 5
MAP_COMMAND = slice(7, 11)
MAP_REST = 0, 0xFFFFFFFF << 32
"""The end of that structure, which keeps the auxiliary vector and the executable."""

before_fork = libc.bind("PyOS_BeforeFork", 0, None)
after_fork_in_parent = libc.bind("PyOS_AfterFork_Parent", 0, None)
after_fork_in_child = libc.bind("PyOS_AfterFork_Child", 0, None)
clearenv = libc.bind("clearenv", 0)
execv = libc.bind("execv", 2)
fork = libc.bind("fork", 0)
getauxval = libc.bind("getauxval", 1, libc.Word)
getrlimit = libc.bind("getrlimit", 2)
ioctl = libc.bind("ioctl", 3)
pthread_attr_init = libc.bind("pthread_attr_init", 1)
pthread_attr_setstacksize = libc.bind("pthread_attr_setstacksize", 2)
pthread_setattr_default_np = libc.bind("pthread_setattr_default_np", 1)
putenv = libc.bind("putenv", 1)
sbrk = libc.bind("sbrk", 1, libc.Word)
setrlimit = libc.bind("setrlimit", 2)


def read_own(name: str) -> bytes:
    with open(f"/proc/self/{name}", "rb") as file:
        return file.read()


def has_threads() -> bool:
    return len(os.listdir("/proc/self/task")) > 1


def end_thread_pools() -> None:
    """Ends the threads of a library such as OpenBLAS.

    It does so before a fork() of the C library, and starts them again on demand.
    """
    if has_threads():
        child = check(fork())
        if child == 0:
            os._exit(0)
        os.waitpid(child, 0)


def check_private_memory() -> None:
    """Raises an error if the process has writable memory that it would share with its forks."""
    if any(line.split()[1][1::2] == b"ws" for line in read_own("maps").splitlines()):
        raise RuntimeError("it has shared memory")


def check_forkable() -> None:
    """Raises an error if the process has something that its forks would lack, or would share with
    each other.
    """
    check_private_memory()
    if has_threads():
        raise RuntimeError("it has threads")
    # The listing has a descriptor itself.
    if len(os.listdir("/proc/self/fd")) > SOCKET + 2:
        raise RuntimeError("it has open files")
    given = dict(variable.split(b"=", 1) for variable in read_own("environ").split(b"\0")[:-1])
    del given[b"QUORUN_TEMPLATE"]
    if given != os.environb:
        raise RuntimeError("it has changed its environment")


def create_ruleset() -> int:
    """Returns Landlock rules that forbid nothing new.

    The kernel keeps a process that enters them from its template.

    Each set of rules forbids moves between directories, unless it allows them.
    """
    version = check(syscall(libc.SYS_LANDLOCK_CREATE_RULESET, 0, 0, LANDLOCK_CREATE_RULESET_VERSION, 0, 0))
    right = LANDLOCK_ACCESS_FS_REFER if version >= 2 else LANDLOCK_ACCESS_FS_MAKE_BLOCK
    ruleset = check(syscall(libc.SYS_LANDLOCK_CREATE_RULESET, make_words(right), libc.WORD_SIZE, 0, 0, 0))
    root = os.open("/", os.O_PATH)
    check(syscall(libc.SYS_LANDLOCK_ADD_RULE, ruleset, LANDLOCK_RULE_PATH_BENEATH, make_words(right, root), 0, 0))
    os.close(root)
    return ruleset


def locate_strings(address: int, strings: bytes) -> list[int]:
    """Returns the addresses of strings that follow each other."""
    addresses = []
    for string in strings.split(b"\0")[:-1]:
        addresses.append(address)
        address += len(string) + 1
    return addresses


class Process:
    """The template's process, and after `fork` that of a program.

    Whatever can be tried or prepared is done in the template.
    """

    def __init__(self) -> None:
        check_forkable()
        self.stage = SESSION
        self.ruleset = create_ruleset()
        self.thread_attributes = (libc.Word * 16)()
        pthread_attr_init(self.thread_attributes)

        self.limit = make_words(0, 0)
        self.limits: list[list[int]] = []
        for resource in range(RLIMIT_COUNT):
            check(getrlimit(resource, self.limit))
            self.limits.append(self.limit[:])

        # The C library keeps the thread's id and its robust mutexes, and its fork() would renew
        # both.
        thread_id = make_words(0)
        check(prctl(PR_GET_TID_ADDRESS, thread_id, 0, 0, 0))
        self.thread_id = thread_id[0]
        if not self.thread_id or libc.Int.from_address(self.thread_id).value != os.getpid():
            raise RuntimeError("unknown C library")
        self.robust_list = make_words(0)
        self.robust_length = make_words(0)
        check(syscall(libc.SYS_GET_ROBUST_LIST, 0, self.robust_list, self.robust_length, 0, 0))

        # The second field is a name, which may have spaces.
        fields = dict(enumerate(read_own("stat").rpartition(b")")[2].split(), 3))
        self.memory_map = make_words(*(int(fields[number]) for number in MAP_FIELDS), *MAP_REST)
        self.write_memory_map()
        check(prctl(PR_SET_DUMPABLE, 0, 0, 0, 0))

    def write_memory_map(self) -> None:
        self.memory_map[MAP_BREAK] = sbrk(0)
        check(prctl(PR_SET_MM, PR_SET_MM_MAP, self.memory_map, len(self.memory_map) * libc.WORD_SIZE, 0))

    def fork(self) -> int:
        """Like os.fork(), except that the child is the warden's and that an error is a negative
        result.
        """
        before_fork()
        flags = CLONE_PARENT | CLONE_CHILD_SETTID | CLONE_CHILD_CLEARTID | SIGCHLD
        # The order of the last two arguments depends on the processor; the one that is no address
        # is ignored.
        child: int = syscall(libc.SYS_CLONE, flags, 0, 0, self.thread_id, self.thread_id)
        if child == 0:
            syscall(libc.SYS_SET_ROBUST_LIST, self.robust_list[0], self.robust_length[0], 0, 0, 0)
            after_fork_in_child()
        else:
            after_fork_in_parent()
        return -libc.errno() if child < 0 else child

    def prepare(self, request: Request) -> None:
        """Takes the steps up to the program's command.

        After an error, `stage` is the one that has failed.
        """
        os.setsid()

        self.stage = REDIRECT
        for number in range(REPORT):
            os.dup2(request.descriptors[number], number)
        if request.has_terminal:
            check(ioctl(0, TIOCSCTTY, 0))

        self.stage = USER
        if request.user:
            raise RuntimeError("a native sandbox has one user")

        self.stage = PRIVILEGES
        check(syscall(libc.SYS_LANDLOCK_RESTRICT_SELF, self.ruleset, 0, 0, 0, 0))
        check(prctl(PR_SET_DUMPABLE, 1, 0, 0, 0))

        self.stage = LIMITS
        for resource, soft, hard in request.read_limits():
            self.set_limit(resource, soft, hard)
        # The C library has read the default size of a thread's stack from the template's own limit.
        pthread_attr_setstacksize(self.thread_attributes, self.limits[RLIMIT_STACK][0])
        pthread_setattr_default_np(self.thread_attributes)

        self.stage = PARENT
        check(prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0))

        self.stage = DIRECTORY
        os.chdir(request.read_name())

        self.stage = DESCRIPTORS
        report = request.descriptors[REPORT]
        check(syscall(libc.SYS_CLOSE_RANGE, SOCKET, report - 1, 0, 0, 0))
        check(syscall(libc.SYS_CLOSE_RANGE, report + 1, 2**32 - 1, 0, 0, 0))
        self.stage = EXECUTE

    def set_limit(self, resource: int, soft: int, hard: int) -> None:
        hard = min(hard, self.limits[resource][1])
        limit = [min(soft, hard), hard]
        # Each call stops for the supervisor.
        if limit != self.limits[resource]:
            self.limits[resource] = self.limit[:] = limit
            check(setrlimit(resource, self.limit))

    def take_command(self, address: int, arguments: bytes, environment: bytes) -> list[int]:
        """Gives the process the command at this address, also in /proc.

        Returns the addresses of its variables.
        """
        middle = address + len(arguments)
        self.memory_map[MAP_COMMAND] = address, middle, middle, middle + len(environment)
        self.write_memory_map()
        clearenv()
        variables = locate_strings(middle, environment)
        for variable in variables:
            check(putenv(variable))
        return variables

    def fail(self, request: Request, error: BaseException) -> None:
        """Reports the current stage to the warden, and ends the process."""
        number = getattr(error, "errno", None) or EINVAL
        os.write(request.descriptors[REPORT], bytes([self.stage]) + number.to_bytes(4, sys.byteorder))
        os._exit(127)


def start_plainly(address: int, arguments: bytes) -> None:
    """Replaces the process by a new interpreter."""
    check(execv(getauxval(AT_EXECFN), make_words(*locate_strings(address, arguments), 0)))
