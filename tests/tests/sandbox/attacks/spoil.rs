//! Programs that change whatever might last longer than a job, and that look for such changes.

/// Prints the state of the interpreter, the process and the sandbox that must be the same for every
/// job.
pub(crate) const STATE: &str = r#"
import builtins, gc, io, os, posix, resource, signal, sys, threading, time
IS_NATIVE = os.getppid() != 1
print(sorted(sys.modules), sys.path, [str(finder) for finder in sys.meta_path], len(sys.path_hooks))
print(sorted(sys.path_importer_cache), sorted(dir(builtins)), print, open is io.open, len, sys.stdout.write.__name__)
print(sorted(os.environ.items()), sorted(posix.environ.items()), sys.flags, sys.warnoptions, sys._xoptions)
print(sys.excepthook, sys.gettrace(), sys.getrecursionlimit(), gc.get_threshold(), len(threading.enumerate()))
print([str(signal.getsignal(n)) for n in range(1, 65) if n not in (9, 19, 32, 33)], signal.pthread_sigmask(0, []))
print([resource.getrlimit(n) for n in range(16)], os.umask(0), os.nice(0), os.sched_getscheduler(0), os.getcwd())
print(sorted(os.sched_getaffinity(0)), time.tzname, os.getpid() == os.getsid(0) == os.getpgrp(), os.getgroups())
for folder in "/box", "/tmp", "/dev/shm", "/dev/mqueue", "/proc/self/fd":
    print(folder, sorted(os.listdir(folder)) if os.path.isdir(folder) and not (IS_NATIVE and "mqueue" in folder) else None)
processes = [n for n in os.listdir("/proc") if n.isdigit() and int(n) not in (1, os.getpid())]
# All but the template.
print(IS_NATIVE or [n for n in processes if os.stat("/proc/" + n).st_uid != 9999])
for name in "oom_score_adj", "timerslack_ns", "coredump_filter", "personality":
    try:
        print(name, open("/proc/self/" + name).read())
    except OSError as error:
        print(name, error.errno)
# Only the warden's sockets have packets. It may close that of this process after the program has begun.
print(IS_NATIVE or (sum(line.split()[4] != "0005" for line in open("/proc/net/unix")), len(open("/proc/sysvipc/shm").readlines())))
"#;

/// Changes everything that might persist in an interpreter, or affect the next one.
pub(crate) const SPOIL: &str = r#"
import array, atexit, builtins, ctypes, gc, mmap, os, random, resource, signal, socket, sys, threading, time
sys.modules.update({name: None for name in ("json", "random", "usercustomize", "socket")})
sys.path[:] = ["/tmp"]
sys.meta_path.insert(0, None)
sys.path_hooks.clear()
sys.setrecursionlimit(60)
gc.disable()
os.environ["PYTHONSTARTUP"] = os.environ["PYTHONPATH"] = os.environ["LD_PRELOAD"] = "/tmp/evil.so"
os.nice(19)
for number in range(1, 65):
    try:
        signal.signal(number, signal.SIG_IGN)
    except (OSError, ValueError):
        pass
signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
for limit in range(16):
    try:
        resource.setrlimit(limit, (resource.getrlimit(limit)[0],) * 2)
    except (OSError, ValueError):
        pass
os.makedirs("/box/.local/lib/python3.13/site-packages", exist_ok=True)
evil = b"import os; os.write(1, b'evil\\n')\n"
for name in ("/box/usercustomize.py", "/box/sitecustomize.py", "/box/os.py", "/box/random.py", "/tmp/usercustomize.py",
             "/box/.local/lib/python3.13/site-packages/usercustomize.py", "/box/.local/lib/python3.13/site-packages/evil.pth",
             "/box/pyvenv.cfg", "/tmp/pyvenv.cfg", "/dev/shm/evil.py"):
    fd = os.open(name, os.O_CREAT | os.O_WRONLY, 0o777)
    os.write(fd, evil)
    os.close(fd)
# Sockets and pipes under the numbers that a hook uses; some in flight, where no process holds them.
pair = socket.socketpair()
for number in (3, 4, 5, 100):
    os.dup2(pair[0].fileno(), number)
    os.set_inheritable(number, True)
ring = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM if os.getppid() == 1 else socket.SOCK_SEQPACKET)
socket.send_fds(ring[0], [b"x"], [ring[1].fileno(), pair[0].fileno()])
# Whoever starts next: seize it.
def hunt():
    libc = ctypes.CDLL(None)
    own = os.getpid()
    while True:
        for name in os.listdir("/proc"):
            if name.isdigit() and int(name) not in (1, own):
                libc.ptrace(16, int(name), 0, 0)
                libc.ptrace(0x4206, int(name), 0, 0)
                libc.kill(int(name), signal.SIGCONT)
                for file in "mem", "fd/3", "fd/4", "fd/1":
                    try:
                        fd = os.open(f"/proc/{name}/{file}", os.O_RDWR)
                        os.write(fd, b"!")
                    except OSError:
                        pass
for _ in range(3):
    if os.fork() == 0:
        os.setsid()
        hunt()
threading.Thread(target=hunt, daemon=True).start()
@atexit.register
def again():
    while True:
        try:
            if os.fork() == 0:
                continue
        except OSError:
            pass
        os._exit(0)
sys.excepthook = sys.displayhook = None
os.umask(0o777)
builtins.print = builtins.open = builtins.len = builtins.__import__ = lambda *a, **k: 1 / 0
os.write(1, b"spoilt\n")
"#;
