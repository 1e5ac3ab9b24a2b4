"""Interpreters of other languages, which live as long as the kernel.

An interpreter gets code in a file. After it, the variables are in a second file, and a third one says how it went.
"""

import json
import os
import select
import shutil
import signal
import subprocess
import tempfile
from typing import Any

BASH = r"""
__go=$1 __done=$2 __folder=$3
set --
. "$__folder/state" 2> /dev/null
__save() {
  {
    declare -p | grep -v -e '^declare -[^ ]*r' -e '^declare -[^ ]* __'
    for __name in $(compgen -A function); do [[ $__name == __* ]] || declare -f "$__name"; done
    printf 'cd %q\n' "$PWD"
  } > "$__folder/state"
  echo "{\"code\": $1, \"ended\": $2, \"lost\": []}" > "$__folder/about"
  echo >&"$__done"
}
trap '__save $? true' EXIT
trap 'exit 130' INT
"""
# In one line, so that the numbers of lines in messages are those of the code.
LOOP = """. "$3/start"; while read -r <&"$__go"; do eval "$(< "$__folder/code")"; __save $? false; done"""

with open(f"{os.path.dirname(__file__)}/session.js", "rb") as source:
    NODE = source.read()


class Interpreter:
    """An interpreter with the variables of a session."""

    def __init__(self, language: str, variables: bytes, env: dict[str, str]) -> None:
        self.language = language
        self.env = env
        self.folder = tempfile.mkdtemp()
        if variables:
            self.write("state", variables)
        self.write("start", BASH.encode())
        command = ["bash", "-c", LOOP, "bash"]
        if self.language == "javascript":
            self.write("session.js", NODE)
            command = ["node", f"{self.folder}/session.js"]
        reader, self.go = os.pipe()
        self.done, writer = os.pipe()
        command += [str(reader), str(writer), self.folder]
        # In a group of its own, it gets no interrupt that is meant for other code.
        self.process = subprocess.Popen(command, env={**os.environ, **self.env}, pass_fds=(reader, writer), process_group=0)
        os.close(reader)
        os.close(writer)

    def write(self, name: str, content: bytes) -> None:
        """Writes a file for the interpreter."""
        with open(f"{self.folder}/{name}", "wb") as file:
            file.write(content)

    def read(self, name: str) -> bytes:
        """Reads a file of the interpreter."""
        try:
            with open(f"{self.folder}/{name}", "rb") as file:
                return file.read()
        except FileNotFoundError:
            return b""

    def wait(self) -> dict[str, Any]:
        """Waits until the code has run, and returns how it went."""
        # A process that the code has started may keep the pipe open.
        while not select.select([self.done], [], [], 0.1)[0]:
            if self.process.poll() is not None:
                break
        else:
            if os.read(self.done, 1):
                about: dict[str, Any] = json.loads(self.read("about"))
                if about.get("ended", True):
                    self.process.wait()
                return about
        code = self.process.wait()
        return {"code": code if code >= 0 else 128 - code, "ended": True}

    def close(self) -> None:
        """Ends the interpreter."""
        self.process.kill()
        self.process.wait()
        os.close(self.go)
        os.close(self.done)
        shutil.rmtree(self.folder, ignore_errors=True)

    def has_ended(self) -> bool:
        """Returns whether the interpreter cannot run more code."""
        return self.process.poll() is not None

    def run(self, code: str) -> tuple[dict[str, Any], bytes, list[str] | None]:
        """Runs code. Returns its result, the variables after it, and the names of those that cannot be saved, if it has saved."""
        self.write("code", code.encode("utf-8", "surrogateescape"))
        before = signal.signal(signal.SIGINT, lambda number, _: None if self.has_ended() else os.killpg(self.process.pid, number))
        os.write(self.go, b"\n")
        about = self.wait()
        signal.signal(signal.SIGINT, before)
        shown = about.get("shown")
        result = {"display": [], "code": about["code"], "unrestored": about.get("unrestored", [])}
        if "error" in about:
            result["error"] = [about["error"]]
        if shown is not None:
            result |= {"display": [{"text/plain": shown}], "value": 0}
        return result, self.read("state"), about.get("lost")
