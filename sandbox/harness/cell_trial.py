"""Runs one cell in the kernel of sessions, and fails unless it is answered and saved.

Usage: cell_trial.py LANGUAGE FILE
"""

import os
import sys
from importlib import import_module
from pathlib import Path

OWN = Path("__session__")

# In a session, the kernel's modules are beside it under these names.
sys.path.insert(0, str(OWN.resolve()))
kernel, warden = import_module("kernel"), import_module("__warden__")
vars(warden)["channel"] = os.open(os.devnull, os.O_WRONLY)

language, source = sys.argv[1:]
os.mkdir("state")
request = {"language": language, "context": language, "code": Path(source).read_text(), "reset": False}
report = kernel.Session(os.path.abspath("state")).serve({**request, "run": 1, "cwd": ".", "env": {}, "stdin": 0})
for problem in [*(error["evalue"] for error in report["error"]), report.get("not_saved")]:
    if problem:
        sys.exit(problem)
sys.exit(report["code"])
