"""Carries out the runs of a session.

Each run is a request in a file. The kernel restores the files and variables of the session, unless it has them from the run
before. It runs the code, and saves everything again. Then it stops until the next request, if the sandbox lets it, or ends.
"""

import json
import os
import select
import signal
import site
import subprocess
import sys
from contextlib import suppress
from typing import Any

import __notebook__ as notebook
import __saved__ as saved
import __variables__ as variables
from __interpreter__ import Interpreter

OWN = saved.OWN
# Programs import their own modules from the folder of the session.
sys.path[0] = ""
# Packages are installed into the folder of the session, where they are saved like all files.
os.environ.setdefault("PIP_BREAK_SYSTEM_PACKAGES", "1")
os.environ["PATH"] += f":{site.getuserbase()}/bin"
# A template hands out its modules fastest while the folders of the library follow one another.
sys.path.insert(1, site.getusersitepackages())
KEEP = os.environ.pop("QUORUN_KEEP", None)
"""File with which the kernel asks its sandbox to keep it."""
WHOLE_S = 30
"""Seconds for which an interpreter waits although its state has been saved completely."""

MOST_SHOWN, CUT = 8 << 20, 4000
"""Maximum size of the results of a run in bytes, and the number of characters that remain of a text that is cut."""

Report = dict[str, Any]


GRACE_S = 1
"""Seconds that the processes of a command have to end after it."""


def read_stdin() -> bool:
    """Makes the input of the request the standard input, for programs that it starts as well. Returns whether there is one."""
    name = f"{OWN}/stdin"
    is_given = os.access(name, os.F_OK)
    given = os.open(name if is_given else os.devnull, os.O_RDONLY)
    # The code of an earlier run may have closed the descriptor.
    if given == 0:
        os.set_inheritable(0, True)
    else:
        os.dup2(given, 0)
        os.close(given)
    sys.stdin = os.fdopen(0, encoding="utf-8", errors="surrogateescape", closefd=False)
    return is_given


def run_command(command: str) -> int:
    """Runs a command. What it leaves in the background does not go on, so that is an error."""
    # The processes inherit one end of a pipe, which closes with the last of them.
    ended, held = os.pipe()
    code = subprocess.run(["bash", "-c", command], pass_fds=[held], check=False).returncode
    os.close(held)
    in_time = select.select([ended], [], [], GRACE_S)[0]
    os.close(ended)
    if in_time:
        return code if code >= 0 else 128 - code
    print("processes in the background end with the run of their command", file=sys.stderr)
    return code or 1


class Session:
    """A session, as far as it is in this process."""

    def __init__(self) -> None:
        self.folder = saved.Folder()
        self.is_interrupted = False
        """True if the run was interrupted before its code began."""
        self.contexts: dict[str, variables.Context | Interpreter] = {}
        self.run: int | None = None
        """Number of the last run, as long as this process has carried one out."""
        self.lost: dict[str, list[str]] = {}
        """Names of the variables that cannot be saved, by context."""
        self.restored: dict[str, int] = {}
        """Number of the run from whose state a context was restored, until code runs in it. Its unsaved variables are lost."""

    def restore(self, request: Report) -> None:
        """Restores the session, unless this process has it."""
        if self.run is None:
            about = self.folder.restore(set(request["new"]))
            self.lost = about.get("lost", {})
            if self.folder.variables:
                self.restored = dict.fromkeys(self.folder.variables, about["run"])
            if request["code"] is not None or request["command"] is not None:
                for name in self.folder.variables:
                    if name.startswith("python/"):
                        self.contexts[name], lost = variables.restored(self.folder, name)
                        self.lost[name] = sorted({*self.lost.get(name, []), *lost})
        if request["reset"]:
            for part in (self.folder.variables, self.folder.buffers, self.contexts, self.lost, self.restored):
                part.pop(request["context"], None)

    def execute(self, request: Report, has_stdin: bool) -> Report:
        """Runs the code or the command of a request."""
        code, name = request["code"], request["context"]
        if request["command"] is not None:
            return {"code": run_command(request["command"])}
        if code is None:
            return {}
        context = self.contexts.get(name)
        if request["language"] == "python":
            if not isinstance(context, variables.Context):
                context = variables.Context()
            context.enter()
            report: Report = notebook.run(code, "<session>", context.main.__dict__, context.classes, context.imports)
            self.lost[name] = variables.save(self.folder, name)
        else:
            if not isinstance(context, Interpreter) or has_stdin or context.env != request["env"] or context.has_ended():
                if isinstance(context, Interpreter) and self.run is not None:
                    context.close()
                    self.restored[name] = self.run
                context = Interpreter(request["language"], self.folder.variables.get(name, b""), request["env"])
            report, self.folder.variables[name], lost = context.run(code)
            self.lost[name] = self.lost.get(name, []) if lost is None else lost
        self.contexts[name] = context
        return report

    def serve(self, request: Report) -> Report:
        """Carries out a request, and returns its report."""
        self.restore(request)
        has_stdin = not request["interactive"] and read_stdin()
        saved.remove_own()
        saved.remove(request["removed"])
        home, env = os.getcwd(), {name: os.environ[name] for name in request["env"] if name in os.environ}
        report: Report = {"display": [], "error": [], "value": None}
        context = request["context"]
        lost, has_run = self.lost.get(context, []), False
        try:
            os.chdir(request["cwd"])
        except OSError as error:
            print(f"cwd: {error}", file=sys.stderr)
            report["code"] = 1
        else:
            os.environ.update(request["env"])
            has_run = request["code"] is not None and not self.is_interrupted
            report.update({"code": 128 + signal.SIGINT} if self.is_interrupted else self.execute(request, has_stdin))
        for stream in sys.stdout, sys.stderr:
            # The code may have closed or replaced it.
            with suppress(Exception):
                stream.flush()
        for name in request["env"]:
            os.environ.pop(name, None)
            os.environ.update({name: env[name]} if name in env else {})
        os.chdir(home)
        if context in self.restored:
            lost = sorted([*lost, *report.get("unrestored", [])])
            report["restored"] = {"from_run": self.restored[context], "files": True, "state": "partial" if lost else "full", "lost": lost}
            if has_run:
                del self.restored[context]
        report["unsaved"] = any(names for name, names in self.lost.items() if name not in self.restored)
        self.run = request["run"]
        report["parts"] = self.folder.save({"lost": self.lost, "run": self.run})
        return report


def wait(code: int, seconds: int) -> None:
    """Stops until the next request, for at most so many seconds, or ends the process."""
    if KEEP is None or not seconds:
        # Other threads of the program end with it.
        os._exit(code)
    with open(KEEP, "wb", buffering=0) as file:
        file.write(b"%d %d" % (code, seconds))
    os.kill(os.getpid(), signal.SIGSTOP)


def shortened(report: Report) -> Report:
    """Returns a report whose results and error are not too large for the node."""
    room = MOST_SHOWN
    for place, forms in enumerate(report["display"]):
        room -= len(json.dumps(forms))
        if room < 0:
            report["display"][place:] = [{"text/plain": f"{forms['text/plain'][:CUT]}… [too large to show]"}]
            report["value"] = report["value"] and min(report["value"], place)
    for error in report["error"]:
        error["evalue"] = error["evalue"][:CUT]
        error["traceback"] = [line[:CUT] for line in error["traceback"][-60:]]
    return report


def answer(report: object) -> None:
    """Leaves the report of a request."""
    with open(f"{OWN}/result.json", "wb") as file:
        file.write(json.dumps(report).encode())


def start() -> None:
    """Carries out requests until the sandbox ends the process."""
    session, is_live = Session(), False
    signal.signal(signal.SIGINT, lambda *_: setattr(session, "is_interrupted", True))
    while True:
        with open(f"{OWN}/request.json", "rb", buffering=0) as file:
            request = json.loads(file.read().decode())
        if "cells" in request:
            return answer(notebook.run_all(request["cells"]))
        report = session.serve(request)
        failed = report["error"]
        code = report.get("code", failed[0].get("code", 1) if failed else 0) & 255
        is_live |= request["code"] is not None or request["command"] is not None
        idle_s = request["settings"]["idle_s"] if is_live else 0
        report["waits_s"] = idle_s if report["unsaved"] else min(idle_s, WHOLE_S)
        answer(shortened(report))
        wait(code, report["waits_s"])
        session.is_interrupted = False


if __name__ == "__main__":
    start()
