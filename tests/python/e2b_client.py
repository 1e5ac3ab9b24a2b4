"""Uses a sandbox with the public SDK of E2B, which knows nothing of Quorun.

Usage: e2b_client.py URL…, with E2B_API_KEY in the environment. Each call goes through the next node. The last cell is sent
to the first node. Once it runs, the script says so, and its node may die.
"""

import itertools
import os
import sys
import tempfile

from e2b import CommandExitException, NotFoundException, SandboxException, SandboxNotFoundException, TimeoutException
from e2b_code_interpreter import OutputMessage, Sandbox

urls = [f"{url}/e2b" for url in sys.argv[1:]]
for name in ("E2B_API_URL", "E2B_SANDBOX_URL"):
    os.environ[name] = urls[0]
sandbox = Sandbox.create(timeout=600, envs={"A": "1"}, metadata={"user": "a b"})
key = sandbox.sandbox_id
handles = itertools.cycle([Sandbox.connect(key, api_url=url, sandbox_url=url) for url in urls])


def at() -> Sandbox:
    """Returns the sandbox, as the next node has it."""
    return next(handles)


def run_cells() -> None:
    """Runs code, which keeps its variables."""
    at().run_code("import os\nx = int(os.environ['A'])")
    cell = at().run_code("print('hello')\nx + 1", envs={"A": "5"})
    assert cell.text == "2" and "".join(cell.logs.stdout) == "hello\n" and cell.error is None, cell
    failed = at().run_code("1 / 0").error
    assert failed and failed.name == "ZeroDivisionError" and "1 / 0" in failed.traceback, failed
    plot = at().run_code("import matplotlib.pyplot as plt\n_ = plt.plot([1, 2])")
    assert plot.error or plot.results[0].png, plot
    assert at().run_code("const y = 3; y * 2", language="javascript").text == "6"
    context = at().create_code_context(cwd="/home/user")
    assert at().run_code("x = 7\nx", context=context).text == "7"
    assert at().run_code("x").text == "1"
    assert context.id in {known.id for known in at().list_code_contexts()}
    at().remove_code_context(context)
    try:
        at().create_code_context(cwd="/home/user/none")
    except SandboxException as error:
        assert "No such file or directory" in str(error), error
    else:
        raise AssertionError("a context was created in a directory that does not exist")


def use_files() -> None:
    """Writes, reads, lists, moves and watches files, and keeps them in a snapshot."""
    at().files.write("notes/a.txt", "one")
    at().files.write_files([{"path": "/home/user/b.bin", "data": b"\0\xff"}, {"path": "c", "data": "three"}])
    assert at().files.read("/home/user/notes/a.txt") == "one"
    assert at().files.read("b.bin", format="bytes") == b"\0\xff"
    names = {entry.path for entry in at().files.list("/home/user", depth=2)}
    assert names == {f"/home/user/{name}" for name in ("notes", "notes/a.txt", "b.bin", "c")}, names
    assert at().files.make_dir("d/e") and not at().files.make_dir("d/e")
    assert at().files.rename("c", "d/e/f").path == "/home/user/d/e/f"
    assert at().files.get_info("d/e/f").size == 5
    watcher = at().files.watch_dir("notes")
    at().files.write("notes/long.txt", "many words " * 50_000, gzip=True)
    assert [(event.type.value, event.name) for event in watcher.get_new_events()] == [("create", "long.txt"), ("write", "long.txt")]
    watcher.stop()
    snapshot = at().create_snapshot().snapshot_id
    at().files.remove("notes")
    copy = Sandbox.create(snapshot)
    assert copy.files.read("notes/long.txt") == "many words " * 50_000
    assert copy.kill() and Sandbox.delete_snapshot(snapshot)
    assert not at().files.exists("notes/a.txt")
    try:
        at().files.read("nothing")
    except NotFoundException:
        return
    raise AssertionError("a file that does not exist was read")


def run_commands() -> None:
    """Runs commands in the directory of the files."""
    printed: list[str] = []
    done = at().commands.run("cat d/e/f; echo $B >&2", envs={"B": "2"}, on_stdout=printed.append)
    assert (done.stdout, done.stderr, "".join(printed)) == ("three", "2\n", "three"), done
    long = at().commands.run("head -c 5000000 /dev/zero")
    assert (len(long.stdout), long.stderr) == (5_000_000, ""), long.stderr
    try:
        at().commands.run("pwd; exit 3", cwd="d")
    except CommandExitException as error:
        assert error.exit_code == 3 and error.stdout.endswith("/d\n"), error
    else:
        raise AssertionError("a command that fails was accepted")
    reader = at().commands.run("read line; echo got $line", background=True, stdin=True)
    assert [process.pid for process in at().commands.list()] == [reader.pid]
    at().commands.send_stdin(reader.pid, "it\n")
    assert reader.wait().stdout == "got it\n"
    sleeper = at().commands.run("sleep 50", background=True)
    assert at().commands.kill(sleeper.pid) and not at().commands.kill(sleeper.pid)


def manage() -> None:
    """Lists the sandbox, and changes how long it lives."""
    info = at().get_info()
    assert info.metadata == {"user": "a b"}, info
    at().set_timeout(900)
    assert at().get_info().end_at > info.end_at
    other, repeated = (Sandbox.create(idempotency_key="other", lifecycle={"on_timeout": "pause", "paused_retention": 7200}) for _ in "ab")
    assert other.sandbox_id == repeated.sandbox_id
    assert other.get_info().lifecycle == {"on_timeout": "pause", "auto_resume": False, "paused_retention": 7200}
    listed = Sandbox.list(query=None, limit=1)
    assert [found.sandbox_id for found in listed.next_items()] == [other.sandbox_id] and listed.has_next
    assert other.kill() and not other.kill() and not other.is_running()
    try:
        other.run_code("1")
    except TimeoutException:
        pass
    else:
        raise AssertionError("a sandbox that was killed ran code")
    try:
        Sandbox.connect(other.sandbox_id)
    except SandboxNotFoundException:
        return
    raise AssertionError("a sandbox that was killed was connected to")


def survive() -> None:
    """Runs a cell whose node dies, and sees its output once."""

    def tell(message: OutputMessage) -> None:
        if message.line == "0\n":
            print("running", flush=True)
            sys.stdin.readline()

    with tempfile.NamedTemporaryFile() as attempts:
        # The first attempt waits for its end.
        code = f"""
            import time
            x += 1
            with open({attempts.name!r}, "a") as file:
                is_first = file.tell() == 0
                file.write("+")
            for n in range(5):
                print(n, flush=True)
                time.sleep(600 * is_first)
            x"""
        cell = sandbox.run_code(code, on_stdout=tell)
    assert "".join(cell.logs.stdout) == "0\n1\n2\n3\n4\n" and cell.text == "2", cell
    assert "the run is repeated" in "".join(cell.logs.stderr), cell
    assert sandbox.files.read("d/e/f") == "three"
    assert sandbox.run_code("x").text == "2"


run_cells()
use_files()
run_commands()
manage()
survive()
assert sandbox.kill()
print("ok")
