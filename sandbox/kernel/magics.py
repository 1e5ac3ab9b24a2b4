"""IPython's shell, which carries out magics and `IPython.display`.

Loading it takes ten times as long as starting the kernel, so that waits for the first cell that needs it.
"""

import importlib
import subprocess
import sys
import tempfile
from collections.abc import Callable
from types import ModuleType
from typing import Any

import __warden__ as warden

Show = Callable[[dict[str, Any]], None]


def system(command: str) -> int:
    """Runs a line that begins with an exclamation mark. Returns its exit code."""
    # Code can replace the streams by objects that have no descriptor.
    is_direct = sys.stdout is sys.__stdout__ and sys.stderr is sys.__stderr__
    sys.stdout.flush()
    done = subprocess.run(["bash", "-c", command], capture_output=not is_direct, text=True, errors="replace", check=False)
    if not is_direct:
        sys.stdout.write(done.stdout)
        sys.stderr.write(done.stderr)
    # It may have installed a package.
    importlib.invalidate_caches()
    return done.returncode


def load(shown: list[dict[str, str]], show: Show, errors: list[BaseException]) -> Any:
    """Returns a shell that passes what it displays to `show`, and adds the errors that magics catch to `errors`."""
    main, folders = sys.modules["__main__"], sys.path
    # A file of the session may have the name of a module that IPython needs.
    sys.path = [folder for folder in folders if folder]
    try:
        with warden.upkeep():
            return create(shown, show, errors)
    finally:
        sys.modules["__main__"], sys.path = main, folders


def create(shown: list[dict[str, str]], show: Show, errors: list[BaseException]) -> Any:
    from IPython.core.displayhook import DisplayHook
    from IPython.core.displaypub import DisplayPublisher
    from IPython.core.interactiveshell import InteractiveShell
    from traitlets.config import Config

    class Publisher(DisplayPublisher):  # type: ignore[misc]
        def publish(self, data: dict[str, Any], *_: object, **__: object) -> None:
            show(data)

        def clear_output(self, wait: bool = False) -> None:
            shown.clear()

    class Hook(DisplayHook):  # type: ignore[misc]
        def __call__(self, result: object = None) -> None:
            if result is not None:
                show(self.shell.display_formatter.format(result)[0])

    class Shell(InteractiveShell):  # type: ignore[misc]
        def init_user_ns(self) -> None:
            self.user_ns.setdefault("_dh", [])
            self.user_ns.setdefault("_oh", {})

        def init_virtualenv(self) -> None:
            pass

        def enable_gui(self, gui: object = None) -> None:
            pass

        def enable_matplotlib(self, gui: object = None) -> tuple[None, str]:
            return None, "inline"

        def system(self, command: str) -> None:
            self.user_ns["_exit_code"] = system(self.var_expand(command, depth=1))

        def showtraceback(self, exc_tuple: Any = None, *_: object, **__: object) -> None:
            if error := (exc_tuple or sys.exc_info())[1]:
                errors.append(error)

        def showsyntaxerror(self, *_: object, **__: object) -> None:
            self.showtraceback()

    config = Config()
    config.HistoryManager.enabled = False
    # Like the cells that need no shell, it shows the whole `repr` of a value.
    config.PlainTextFormatter.pprint = False
    hooks = {"display_pub_class": Publisher, "displayhook_class": Hook, "display_page": True}
    shell = Shell.instance(config=config, ipython_dir=tempfile.mkdtemp(), colors="nocolor", user_module=ModuleType("__main__"), **hooks)
    shell.builtin_trap.auto_builtins, shell.db = {}, {}
    return shell


def enter(shell: Any, main: ModuleType) -> None:
    """Makes magics work with the variables of a module."""
    shell.user_module, shell.user_ns = main, vars(main)
    shell.ns_table.update(user_global=vars(main), user_local=vars(main))
    shell.user_ns_hidden.update(vars(ModuleType("__main__")))
    shell.init_user_ns()
