"""Does what ordinary programs do, and the supervisor takes part in."""

import asyncio
import multiprocessing
import os
import shutil
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

SCRIPT = """
set -e
mkdir -p /home/user/a/b /tmp/c
echo 'echo linked' > /tmp/c/script
chmod +x /tmp/c/script
ln -s /tmp/c/script /box/a/b/link
a/b/link > /dev/stdout
cat <(cd a && pwd -P)
ln -sr /bin/sh shell
printf '#!/box/shell -e\\necho $0 $2' > named
chmod +x named
[ "$(~/named a b) $(./named) $(whoami)" = "$HOME/named b ./named $USER" ]
mv named missing/ 2> /dev/null && exit 1
sleep 100 & kill $!
"""


def write_and_read(number: int) -> int:
    path = Path(f"/tmp/{number}")
    path.write_text(str(number))
    return int(path.read_text())


def use_files() -> None:
    assert subprocess.check_output(["bash", "-c", SCRIPT], text=True) == f"linked\n{Path.home()}/a\n"
    os.utime("/tmp/c/script", (5, 7))
    copy = os.stat(shutil.copy2("/tmp/c/script", "copy"))
    assert (copy.st_mtime, copy.st_mode & 0o777) == (7, 0o755)
    os.truncate("copy", 4)
    os.rename("copy", "a/moved")
    os.link("/box/a/moved", "copy")
    assert not Path("/etc/profile").exists()
    assert Path("copy").read_text() == "echo"
    with ThreadPoolExecutor(8) as threads:
        assert list(threads.map(write_and_read, range(200))) == list(range(200))


def use_processes() -> None:
    with multiprocessing.Pool(2) as pool, multiprocessing.Manager() as manager:
        assert list(manager.list(pool.map(abs, [-1, -2]))) == [1, 2]
    # An event loop needs epoll and a pair of sockets.
    asyncio.run(asyncio.sleep(0))

    child = subprocess.Popen(["cat"], stdin=subprocess.PIPE, start_new_session=True)
    child.send_signal(signal.SIGSTOP)
    assert os.WIFSTOPPED(os.waitpid(child.pid, os.WUNTRACED)[1])
    assert Path(f"/proc/{child.pid}/cmdline").read_text() == "cat\0"
    os.killpg(child.pid, signal.SIGKILL)
    assert child.wait() == -signal.SIGKILL

    # A handler must not make a fork fail.
    signal.signal(signal.SIGCHLD, lambda *_: None)
    for _ in range(60):
        if os.fork() == 0:
            os._exit(0)


if __name__ == "__main__":
    use_files()
    use_processes()
    print("done")
