"""Carries out the runs of a session.

Each run is a request in a file. The kernel restores the files of the session, unless it has them from the run before, and the
variables of a context before its first code. It runs the code, and saves everything again. Then it stops until the next request,
if the sandbox lets it, or ends.

With every save the kernel notes what a restore would lose or could change. The first run of a context after a restore reports it.
"""

import functools
import io
import json
import os
import signal
import site
import sys
import threading
from contextlib import suppress
from types import ModuleType
from typing import TYPE_CHECKING, Any

import __processes__ as processes
import __saved__ as saved
import __warden__ as warden
from __interpreter__ import Interpreter, source

if TYPE_CHECKING:
    from __contexts__ import Context

OWN = saved.OWN
HOME = os.getcwd()
LIBRARY = sys.path[1:]
"""Folders of the library, in which no file of the session can take the place of a module."""
MOST_SHOWN, MOST_ERROR, CUT, MOST_LINES = 8 << 20, 4 << 20, 4000, 60
"""Maximum size in bytes of the results of a run with its error, and of the error's text. The number of characters that remain
of a text that is cut, and the number of entries that remain of a traceback."""

Report = dict[str, Any]
to_text = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode

FOR_PYTHON = {name: source(f"{name}.py") for name in ("__modules__", "__magics__", "__notebook__", "__variables__", "__contexts__")}
"""Sources of the modules that only cells of Python need, each behind those that it imports."""


@functools.cache
def for_python() -> Any:
    """Loads these modules, and returns the last. Compiling them takes longer than the rest of the kernel's start."""
    folders, sys.path = sys.path, LIBRARY.copy()
    for name, text in FOR_PYTHON.items():
        module = sys.modules[name] = ModuleType(name)
        module.__file__ = f"{HOME}/{OWN}/{name}.py"
        exec(compile(text, module.__file__, "exec"), vars(module))  # noqa: S102 (it is code of the kernel)
    sys.path = folders
    sys.modules["__notebook__"].prepare()
    return module


def read_stdin() -> bool:
    """Makes the input of the request the standard input, for programs that it starts as well. Returns whether there is one.

    Also undoes what earlier code has done to the other streams.
    """
    path = f"{OWN}/stdin"
    is_given = os.access(path, os.F_OK)
    given = os.open(path if is_given else os.devnull, os.O_RDONLY)
    # The code of an earlier run may have closed the descriptor.
    if given == 0:
        os.set_inheritable(0, True)
    else:
        os.dup2(given, 0)
        os.close(given)
    for number, name in (1, "stdout"), (2, "stderr"):
        # Node makes them non-blocking for all processes, whose long output would then fail.
        with suppress(OSError):
            os.set_blocking(number, True)
        if getattr(getattr(sys, name), "closed", False):
            with suppress(OSError):
                stream = io.TextIOWrapper(io.FileIO(number, "w", closefd=False), "utf-8", "backslashreplace", write_through=True)
                vars(sys).update({name: stream, f"__{name}__": stream})
    sys.stdin = os.fdopen(0, encoding="utf-8", errors="surrogateescape", closefd=False)
    return is_given


def set_environment(changes: dict[str, str | None]) -> dict[str, str | None]:
    """Sets or removes environment variables. Returns the changes that undo this."""
    before = {name: os.environ.get(name) for name in changes}
    for name, value in changes.items():
        os.environ.pop(name, None) if value is None else os.environ.update({name: value})
    return before


class Session:
    """A session, as far as it is in this process."""

    def __init__(self, request: Report) -> None:
        """Restores the files, and all but the variables."""
        self.folder = saved.Folder()
        self.is_interrupted = False
        """True if the run was interrupted before its code began."""
        self.is_live = request["code"] is not None or request["command"] is not None
        """True if this process waits for further runs."""
        about = self.folder.restore(set(request["new"]), self.is_live)
        self.run: int | None = about.get("run")
        """Number of the last run that was saved."""
        self.contexts: dict[str, Context | Interpreter] = {}
        self.current: Context | None = None
        self.lost: dict[str, list[str]] = about.get("lost", {})
        """Names of the variables that cannot be saved, by context."""
        self.changed: dict[str, list[str]] = about.get("changed", {})
        """Names of what can be different after a restore, by context."""
        self.folders: dict[str, str] = about.get("folders", {})
        """Working folders of the contexts of Python."""
        self.restored: dict[str, int] = dict.fromkeys(self.folder.variables, about.get("run", 0))
        """Number of the run from whose state a context was restored, until code runs in it."""
        self.ended: list[str] = about.get("processes", [])
        """Command lines of the processes that have not survived the restore, until a run has reported them."""
        self.background: dict[int, str] = {}
        self.knows_env = "replaced_env" in request
        """False if this process has begun with the request of an older node."""
        env = request["env"] | replaced_env(request)
        set_environment({name: value for name, value in env.items() if value is not None})
        self.env, self.encoded = dict(os.environ), dict(vars(os.environ)["_data"])
        """Environment of the session, without the changes that cells have made."""
        set_environment(about.get("environ", {}))
        os.umask(about["umask"]) if "umask" in about else None

    def python(self, name: str) -> "Context":
        """Returns a context of Python, whose variables are those of the program then."""
        context = self.contexts.get(name)
        if context is None or isinstance(context, Interpreter):
            warden.begin_upkeep()
            context = self.contexts[name] = for_python().Context()
            if name in self.folder.variables:
                lost, changed = context.restore(self.folder, name)
                self.lost[name] = sorted({*self.lost.get(name, []), *lost})
                self.changed[name] = sorted({*self.changed.get(name, []), *changed})
        if context is not self.current:
            context.resume()
        self.current = context
        return context

    def interpreter(self, request: Report, has_stdin: bool) -> Interpreter:
        """Returns the interpreter for the code of a request. One that has its input from an earlier run is replaced."""
        name = request["context"]
        context = self.contexts.get(name)
        if isinstance(context, Interpreter):
            if not has_stdin and not context.has_ended():
                return context
            context.close()
            self.restored[name] = self.run or 0
        warden.begin_upkeep()
        cwd = os.getcwd() if is_initial(request) else HOME
        context = self.contexts[name] = Interpreter(request["language"], self.folder.variables.get(name, b""), self.env, cwd)
        return context

    def enter_folder(self, request: Report) -> None:
        """Changes into the folder in which a run begins."""
        remembered = self.folders.get(request["context"]) if request["code"] is not None and is_initial(request) else None
        if remembered:
            try:
                return os.chdir(remembered)
            except OSError as error:
                print(f"the working folder is gone: {error}", file=sys.stderr)
        os.chdir(request["cwd"])

    def execute(self, request: Report, has_stdin: bool) -> Report:
        """Runs the code or the command of a request."""
        code, name = request["code"], request["context"]
        context = self.python(name) if code is not None and request["language"] == "python" else None
        try:
            self.enter_folder(request)
        except OSError as error:
            print(f"cwd: {error}", file=sys.stderr)
            return {"code": 1}
        if code is None and request["command"] is None:
            return {}
        interpreter = self.interpreter(request, has_stdin) if code is not None and context is None else None
        warden.end_upkeep()
        self.folder.keep_reserve()
        if self.is_interrupted:
            return {"code": 128 + signal.SIGINT}
        if interpreter:
            cwd = None if is_initial(request) else os.getcwd()
            return {**interpreter.run(code, own_env(request), cwd), "has_run": True}
        before = set_environment({**own_env(request)})
        try:
            if context is None:
                return {"code": processes.run_command(request["command"])}
            return {**context.run(code), "has_run": True}
        finally:
            set_environment(before)
            if context and is_initial(request):
                # The code may have removed its folder.
                with suppress(OSError):
                    cwd = os.getcwd()
                    self.folders[name] = os.path.relpath(cwd, HOME) if f"{cwd}/".startswith(f"{HOME}/") else cwd

    def news(self, name: str, unrestored: list[str]) -> Report | None:
        """Returns what a context has got back, if it was restored."""
        if name not in self.restored and not self.ended:
            return None
        is_restored = name in self.restored
        lost, changed = (sorted([*self.lost.get(name, []), *unrestored]), self.changed.get(name, [])) if is_restored else ([], [])
        state = "partial" if lost or changed or self.ended else "full"
        run = self.restored.get(name, self.run)
        return {"from_run": run, "files": True, "state": state, "lost": lost, "changed": changed, "processes": self.ended}

    def save_context(self, name: str, report: Report) -> None:
        """Saves the variables of the context in which code has run."""
        context = self.contexts[name]
        if not isinstance(context, Interpreter):
            self.lost[name], self.changed[name] = context.save(self.folder, name)
            # Idle workers of a pool count too: the pool is lost with them.
            self.lost[name] += [f"thread {thread.name}" for thread in threading.enumerate()[1:] if not is_helper(thread)]
        elif "lost" in report:
            self.folder.variables[name], self.lost[name], self.changed[name] = context.read("state"), report["lost"], report["changed"]
        else:
            self.folder.variables.setdefault(name, b"")
            self.changed[name] = ["variables that the last run has set"]

    def note_background(self) -> None:
        """Finds the processes that runs have left, and tells the user about new ones."""
        known = self.background
        self.background = processes.in_background([item.process.pid for item in self.contexts.values() if isinstance(item, Interpreter)])
        # The workers of a pool are copies of this process, and have nothing to do between runs.
        new = [line for pid, line in self.background.items() if pid not in known and line != processes.command_line(os.getpid())]
        if new and not warden.is_late:
            with suppress(OSError):
                os.write(2, f"processes in the background are paused between runs: {'; '.join(new)}\n".encode())

    def serve(self, request: Report) -> Report:
        """Carries out a request, and returns its report."""
        name = request["context"]
        if not self.knows_env:
            request.pop("replaced_env", None)
        has_stdin = not request["interactive"] and read_stdin()
        saved.remove_own()
        self.folder.keep_modes(request["new"])
        saved.remove(request["removed"])
        if request["reset"]:
            if isinstance(context := self.contexts.pop(name, None), Interpreter):
                context.close()
            self.folder.forget(name)
            for part in (self.lost, self.changed, self.folders, self.restored):
                part.pop(name, None)
        result = self.execute(request, has_stdin)
        for stream in sys.stdout, sys.stderr:
            # The code may have closed or replaced it.
            with suppress(Exception):
                stream.flush()
        os.chdir(HOME)
        saved.remove_own()
        self.folder.use_reserve()
        warden.begin_upkeep()
        report: Report = {"display": [], "error": [], "value": None}
        report |= {key: result[key] for key in ("display", "error", "value", "code") if result.get(key) is not None}
        report["restored"] = self.news(name, result.get("unrestored", []))
        if result:
            self.ended = []
            self.note_background()
        self.run = request["run"]
        try:
            self.folder.begin_save()
            if result.get("has_run"):
                self.restored.pop(name, None)
                self.save_context(name, result)
            report["parts"] = self.folder.save(self.about())
        except OSError as error:
            saved.remove([OWN])
            os.mkdir(OWN)
            self.is_live, report["parts"], report["not_saved"] = False, {}, f"the session's folder cannot be saved: {error}"
        live = self.contexts.keys() - self.restored.keys()
        is_lost = self.background or any(map(self.lost.get, live))
        report["worth"] = 2 if is_lost else int(any(map(self.changed.get, live)))
        report["unsaved"] = report["worth"] > 0
        return report

    def about(self) -> Report:
        """Returns what is saved beside files and variables."""
        environ = {}
        if vars(os.environ)["_data"] != self.encoded:
            environ = {
                name: os.environ.get(name) for name in self.env.keys() | os.environ.keys() if os.environ.get(name) != self.env.get(name)
            }
        os.umask(umask := os.umask(0o22))
        about = {"run": self.run, "lost": self.lost, "changed": self.changed, "folders": self.folders, "environ": environ, "umask": umask}
        return {**about, "processes": [*self.ended, *self.background.values()]}


def replaced_env(request: Report) -> dict[str, str | None]:
    """Returns the session's values of the environment variables that a run sets. An older node sets all with every run."""
    return dict(request.get("replaced_env", dict.fromkeys(request["env"])))


def own_env(request: Report) -> dict[str, str]:
    """Returns the environment variables that apply only to this run."""
    return {name: request["env"][name] for name in replaced_env(request)}


def is_initial(request: Report) -> bool:
    """Returns whether the folder of a request is the one in which its context begins. Otherwise it applies only to this run."""
    return bool(request.get("initial_cwd") or request["cwd"] == ".")


def is_helper(thread: threading.Thread) -> bool:
    """Returns whether a thread only serves a library, which starts another one when it needs it."""
    return thread.name.startswith("asyncio_") or type(thread).__module__.startswith("tqdm")


def cut(text: str) -> str:
    return text if len(text) <= CUT else f"{text[:CUT]}… [{len(text) - CUT} characters left out]\n"


def shortened(report: Report) -> Report:
    """Returns a report whose results and error are not too large for the node. It says what it leaves out."""
    for error in report["error"]:
        lines = error["traceback"]
        if len(lines) > MOST_LINES:
            lines = [lines[0], f"… [{len(lines) - MOST_LINES} entries left out]\n", *lines[1 - MOST_LINES :]]
        error["traceback"] = [cut(line) for line in lines]
        if len(saved.to_json(error["evalue"])) > MOST_ERROR:
            error["evalue"] = cut(error["evalue"])
    room = MOST_SHOWN - len(saved.to_json(report["error"]))
    for place, forms in enumerate(report["display"]):
        room -= len(saved.to_json(forms))
        if room < 0:
            more = len(report["display"]) - place - 1
            text = f"{forms.get('text/plain', '')[:CUT]}… [too large to show]" + (f" [{more} further results left out]" if more else "")
            report["display"][place:] = [{"text/plain": text}]
            report["value"] = report["value"] and min(report["value"], place)
    return report


def answer(report: object) -> None:
    """Leaves the report of a request. Halves of characters, which Python allows in texts, become question marks."""
    with open(f"{OWN}/result.json", "wb") as file:
        file.write(to_text(report).encode(errors="replace"))


def read_request() -> Report:
    with open(f"{OWN}/request.json", "rb", buffering=0) as file:
        request: Report = json.loads(file.read().decode())
        return request


def start() -> None:
    """Carries out requests until the sandbox ends the process."""
    # Programs import their own modules from their working folder.
    sys.path[0] = ""
    # Packages are installed into the folder of the session, where they are saved like all files.
    os.environ.setdefault("PIP_BREAK_SYSTEM_PACKAGES", "1")
    os.environ.setdefault("MPLBACKEND", "Agg")
    os.environ["PATH"] += f":{site.getuserbase()}/bin"
    # A template hands out its modules fastest while the folders of the library follow one another.
    sys.path.insert(1, site.getusersitepackages())
    request = read_request()
    if "cells" in request:
        for_python()
        results = sys.modules["__notebook__"].run_all(request["cells"])
        os.chdir(HOME)
        return answer(results)
    signal.signal(signal.SIGXCPU, warden.on_time_limit)
    interrupts: list[object] = []
    signal.signal(signal.SIGINT, lambda *_: interrupts.append(None))
    session = Session(request)
    signal.signal(signal.SIGINT, lambda *_: setattr(session, "is_interrupted", True))
    session.is_interrupted = bool(interrupts)
    while True:
        report = session.serve(request)
        failed = report["error"]
        code = report.get("code", failed[0].get("code", 1) if failed else 0) & 255
        report["waits_s"] = request["settings"]["idle_s"] if session.is_live else 0
        answer(shortened(report))
        warden.wait(code, report["waits_s"], report["worth"])
        session.is_interrupted = False
        request = read_request()


if __name__ == "__main__":
    start()
