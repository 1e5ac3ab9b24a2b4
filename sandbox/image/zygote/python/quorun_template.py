"""Template interpreter, from which a sandbox forks its Python programs (`preload` in languages.toml).

The interpreter stops at the end of its own start. It imports modules when the warden says so, and hides them: a program finds
what it would find in an interpreter of its own. When it imports one of the modules, it gets the finished one, unless its own
modules could lead to another. Once it has changed its environment, a module or the import system, it imports everything itself.

The native part, `_quorun_template`, talks to the warden, forks, and runs the programs. Native nodes use this file too, with
any Python from 3.9 on. There, `sandbox/native/python/quorun_forks` takes the place of that part and of `start`.
"""

# Nothing else may be imported here: only modules that are loaded by `Preloaded.load` are known with what belongs to them.
import _imp
import _warnings
import atexit
import builtins
import gc
import io
import os
import stat
import sys
import time

import _quorun_template

# Type checkers take this for true.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from types import ModuleType as Module
    from typing import Any
else:
    Module = type(sys)

# Their internal parts have no types.
native: "Any" = _quorun_template
importlib: "Any" = sys.modules["_frozen_importlib"]
external: "Any" = sys.modules["_frozen_importlib_external"]
warnings: "Any" = _warnings
system: "Any" = sys
environ: "Any" = os.environ
finders: "dict[str, Any]" = sys.path_importer_cache
first_main = dict(sys.modules["__main__"].__dict__)

COPIES = "/usr/local/lib/quorun/copies"
"""Copies of compiled modules. A process can load a file only once, so the template leaves the originals to its programs."""

CYTHON = "_cython_", "cython_runtime"


def reset_logging(logging: "Any") -> None:
    logging._startTime = time.time_ns() if isinstance(logging._startTime, int) else time.time()


def reset_processes(process: "Any") -> None:
    process._current_process._config["authkey"] = process.AuthenticationString(os.urandom(32))


RESETS: "dict[str, Any]" = {
    "logging": reset_logging,
    "multiprocessing": lambda _: sys.modules.update(__mp_main__=sys.modules["__main__"]),
    "multiprocessing.process": reset_processes,
    "numpy.random.mtrand": lambda mtrand: mtrand.seed(),
    "threading": lambda threading: threading.main_thread()._set_native_id(),
}
"""What a module sets when it is imported and what must differ between programs. Others see to it themselves after each fork."""


class Preloaded:
    """Modules that were imported ahead.

    - A module is in one of `hidden`, `discarded` and `sys.modules`.
    - As long as a module is hidden, it is no attribute of its package, and its changes to global lists are undone.
    """

    copies = COPIES

    def __init__(self) -> None:
        self.hidden: dict[str, Module] = {}
        self.discarded: dict[str, Module] = {}
        """Modules that a program cannot use. They are kept, because their end could have effects."""
        self.known = set(sys.modules) - {"atexit", "gc"}
        """Modules that every interpreter has."""
        self.needs: dict[str, list[str]] = {}
        """Names of the modules that a module imports."""
        self.orders: dict[str, list[str]] = {}
        """Modules that come with one of `preload`, in the order in which their imports end."""
        self.located: set[str] = set()
        """Modules that were found in a folder, and are no part of the interpreter."""
        self.native: set[str] = set()
        """Compiled modules of packages that have no copy. A program cannot import them itself."""
        self.attached: set[str] = set()
        """Modules that are attributes of their packages."""
        self.calls: dict[str, list[Any]] = {}
        """Calls with which a module registered functions for forks and for the end of a program."""
        self.filters: dict[str, list[Any]] = {}
        """Filters for warnings that a module added."""
        self.loading: list[str] = []
        self.library = list(sys.path)
        self.meta_path = list(sys.meta_path)
        self.path_hooks = list(sys.path_hooks)
        self.known_finders = set(finders)
        self.finders: dict[str, object] = {}
        """Entries of sys.path_importer_cache for the folders of packages."""
        self.originals = builtins.__import__, importlib._load_unlocked, atexit.register, os.register_at_fork

    # In the template

    def load(self, name: str) -> None:
        """Imports a module, if there is one of this name, and hides it."""
        self.reveal(list(self.hidden))
        self.replace(self.note_import, self.note_load, self.note(atexit.register), self.note(os.register_at_fork))
        try:
            self.originals[0](name)
        except BaseException:  # noqa: BLE001, S110 - a module may end the program
            pass
        self.replace(*self.originals)
        self.hide()
        self.orders[name] = self.order(name, [], set())
        prepare()

    @staticmethod
    def replace(*functions: "Any") -> None:
        builtins.__import__, importlib._load_unlocked, atexit.register, os.register_at_fork = functions

    def note_import(self, name: str, variables: "Any" = None, local: "Any" = None, items: "Any" = (), level: int = 0) -> "Any":
        module = self.originals[0](name, variables, local, items, level)
        if self.loading:
            if level:
                name = importlib._resolve_name(name, importlib._calc___package__(variables), level)
            needs = self.needs[self.loading[-1]]
            needs.append(name)
            needs += [part for part in (f"{name}.{item}" for item in items or ()) if part in sys.modules]
        return module

    def note_load(self, spec: "Any") -> "Any":
        if self.loading:
            self.needs[self.loading[-1]].append(spec.name)
        if spec.has_location:
            self.located.add(spec.name)
        if spec.parent and isinstance(spec.loader, external.ExtensionFileLoader):
            if self.has_copy(spec.origin):
                spec.loader.create_module = self.create_from_copy
            else:
                self.native.add(spec.name)
        self.needs[spec.name] = []
        self.loading.append(spec.name)
        filters, count = warnings.filters, len(warnings.filters)
        earlier = set(sys.modules)
        try:
            return self.originals[1](spec)
        finally:
            self.loading.pop()
            # Cython puts modules of its own into sys.modules.
            self.needs[spec.name] += [name for name in sys.modules if name.startswith(CYTHON) and name not in earlier]
            added = len(filters) - count
            self.filters[spec.name] = filters[:added]
            del filters[:added]

    def has_copy(self, path: str) -> bool:
        return os.path.exists(self.copies + path)

    def create_from_copy(self, spec: "Any") -> Module:
        del spec.loader.create_module
        module = _imp.create_dynamic(importlib.ModuleSpec(spec.name, spec.loader, origin=self.copies + spec.origin))
        module.__file__ = spec.origin
        return module

    def note(self, function: "Any") -> "Any":
        def noted(*arguments: "Any", **keywords: "Any") -> "Any":
            if not self.loading:
                return function(*arguments, **keywords)
            self.calls.setdefault(self.loading[-1], []).append((function, arguments, keywords))
            return arguments[0] if arguments else None

        return noted

    def hide(self) -> None:
        native.watch(sys.modules)
        for module in sys.modules.values():
            if isinstance(module, Module) and module.__name__ != "__main__":
                native.watch(module.__dict__)
        for name in [name for name in sys.modules if name not in self.known]:
            self.hidden[name] = sys.modules.pop(name)
        for name, module in self.hidden.items():
            package, _, attribute = name.rpartition(".")
            parent = self.hidden.get(package) or sys.modules.get(package)
            if parent and parent.__dict__.get(attribute) is module:
                del parent.__dict__[attribute]
                self.attached.add(name)
            if package and name not in self.needs:
                # The package has put it into sys.modules itself.
                self.needs.setdefault(package, []).append(name)
                self.needs[name] = []
        for path in [path for path in finders if path not in self.known_finders]:
            self.finders[path] = finders.pop(path)

    def order(self, name: str, order: list[str], seen: set[str]) -> list[str]:
        """Adds the hidden modules that come with this one to `order`."""
        package = name.rpartition(".")[0]
        if package:
            self.order(package, order, seen)
        if name in self.hidden and name not in seen:
            seen.add(name)
            for need in self.needs.get(name, ()):
                self.order(need, order, seen)
            order.append(name)
        return order

    # In a program

    def reveal(self, names: list[str]) -> None:
        sys.modules.update((name, self.hidden.pop(name)) for name in names)
        for name in self.attached.intersection(names):
            package, _, attribute = name.rpartition(".")
            sys.modules[package].__dict__[attribute] = sys.modules[name]

    def adopt(self, name: str) -> "Module | None":
        """Returns a module that a program imports, or None if it must be searched for."""
        _imp.acquire_lock()
        try:
            if not self.native and self.is_outdated():
                self.discard()
            if name not in self.hidden or name in sys.modules:
                return None
            order = self.orders.get(name) or self.order(name, [], set())
            order = [name for name in order if name in self.hidden]
            names = {name.partition(".")[0] for name in self.located.intersection(order)}
            if any(name in sys.modules for name in order) or (names and not self.is_found(names)):
                if not self.native:
                    self.discard()
                order = [] if self.native.isdisjoint(order) else self.searched(order)
                if name not in order:
                    return None
            self.reveal(order)
            for revealed in order:
                self.apply(revealed, sys.modules[revealed])
            return sys.modules[name]
        finally:
            _imp.release_lock()

    def is_outdated(self) -> bool:
        """Returns whether the program has changed something on which the result of an import may depend."""
        return native.has_changes() or sys.path_hooks != self.path_hooks or not self.has_first_finders()

    def has_first_finders(self) -> bool:
        return sys.meta_path[: len(self.meta_path)] == self.meta_path

    def discard(self) -> None:
        """Gives up all hidden modules. They refer to each other, and would not know one that the program imports itself."""
        self.discarded.update(self.hidden)
        self.hidden.clear()

    def searched(self, order: list[str]) -> list[str]:
        """Returns those of the hidden modules whose packages the program has, or would find with its own import system."""
        own = set()
        for top in {name.partition(".")[0] for name in order}.intersection(self.hidden):
            spec = None if top in sys.modules else importlib._find_spec(top, None)
            if spec is None or spec.origin != getattr(self.hidden[top].__spec__, "origin", None):
                own.add(top)
        return [name for name in order if name not in sys.modules and name.partition(".")[0] not in own]

    def is_found(self, names: set[str]) -> bool:
        """Returns whether a search for top-level modules of these names would find those of the library."""
        path = sys.path
        if not self.has_first_finders() or self.library[0] not in path:
            return False
        library = path.index(self.library[0])
        for folder in path[:library]:
            finder = external.PathFinder._path_importer_cache(folder)
            if finder is None:
                continue
            if type(finder) is not external.FileFinder:
                return False
            # Reads the folder if it has changed.
            finder.find_spec("quorun_template")
            if any(file.partition(".")[0] in names for file in finder._path_cache):
                return False
        return path[library:][: len(self.library)] == self.library

    def apply(self, name: str, module: Module) -> None:
        """Repeats what the import of a module has changed elsewhere."""
        for function, arguments, keywords in self.calls.get(name, ()):
            if after_fork := keywords.get("after_in_child"):
                after_fork()
            function(*arguments, **keywords)
        if filters := self.filters.get(name):
            warnings.filters[:0] = filters
            # From 3.14 on, the built-in module lacks this function.
            sys.modules.get("warnings", warnings)._filters_mutated()
        package = name.rpartition(".")[0]
        if package and module.__name__ == name:
            # It was searched for in the package's folders.
            folders = vars(sys.modules[package]).get("__path__", ())
            finders.update((folder, self.finders[folder]) for folder in folders if folder in self.finders)
        if reset := RESETS.get(name):
            reset(module)


def streams(unbuffered: bool) -> "list[Any]":
    """Returns the objects for stdin, stdout and stderr, as Python creates them at its start."""
    made = []
    for number, old in enumerate((sys.stdin, sys.stdout, sys.stderr)):
        mode = "w" if number else "r"
        buffer: Any = open(number, mode + "b", 0 if unbuffered and number else -1, closefd=False)  # noqa: SIM115
        raw = getattr(buffer, "raw", buffer)
        raw.name = old.name
        lines = not unbuffered and (number == 2 or raw.isatty())
        text: Any = io.TextIOWrapper(buffer, old.encoding, old.errors, "\n", lines, unbuffered)
        text.mode = mode
        made.append(text)
    return made


def kinds() -> list[int]:
    return [stat.S_IFMT(os.fstat(number).st_mode) for number in range(3)]


first_kinds = kinds()
ready: "dict[bool, list[Any]]" = {}
"""Standard streams for programs whose descriptors are of the same kinds as the template's, without and with buffers."""


def prepare() -> None:
    """Prepares what the next programs have in common."""
    gc.collect()
    gc.freeze()
    native.mark()
    # What exists at the last call of gc.freeze() is never collected, but a program's own module is.
    main = Module("__main__")
    main.__dict__.update(first_main)
    if "__annotations__" in first_main:
        main.__annotations__ = {}
    sys.modules["__main__"] = main


def rehearse() -> None:
    """Does what every program does at its start, without effect. A forked process copies each page of memory at its first use."""
    environ._data.clear()
    dict([os.fsdecode(b"a=b").split("=", 1)])
    kinds()
    external.SourceFileLoader("__main__", os.getcwd())
    exec(compile("print(len('text'), end='', file=file)", "", "exec"), {"file": io.TextIOWrapper(io.BytesIO(), "utf-8")})  # noqa: S102


def begin(arguments: bytes, environment: bytes) -> str:
    """Prepares a program that has just been forked. Returns its path."""
    variables = dict(variable.split(b"=", 1) for variable in environment.split(b"\0")[:-1])
    # os.environ and posix.environ share this dictionary.
    environ._data.clear()
    environ._data.update(variables)
    words = [os.fsdecode(word) for word in arguments.split(b"\0")[:-1]]
    sys.argv = words[len(sys.orig_argv) - 1 :]
    sys.orig_argv = words
    unbuffered = b"PYTHONUNBUFFERED" in variables
    # Nothing else may refer to them: they are flushed when Python destroys them.
    files = ready.pop(unbuffered) if kinds() == first_kinds else streams(unbuffered)
    system.stdin, system.stdout, system.stderr = system.__stdin__, system.__stdout__, system.__stderr__ = files

    program = sys.argv[0] if sys.argv[0].startswith("/") else f"{os.getcwd()}/{sys.argv[0]}"
    finders[program] = None
    main: Any = sys.modules["__main__"]
    main.__loader__ = external.SourceFileLoader("__main__", program)
    main.__file__ = program
    main.__cached__ = None
    return program


# A file before the one that it writes to.
FILES = (
    io.IOBase,
    io.TextIOWrapper,
    io.BufferedRWPair,
    io.BufferedRandom,
    io.BufferedWriter,
    io.BufferedReader,
    io.FileIO,
    io.BytesIO,
    io.StringIO,
)


def close_files(objects: "list[Any]") -> bool:
    """Closes the files among a program's last objects, as they do when they are destroyed. Returns whether there is nothing else."""
    types: dict[type, list[Any]] = {kind: [] for kind in FILES}
    for item in objects:
        kind = item.__class__
        if kind not in types and getattr(kind, "__del__", None) is io.IOBase.__del__:
            kind = io.IOBase
        if kind not in types:
            return False
        types[kind].append(item)
    for files in types.values():
        for file in files:
            try:
                file.close()
            except Exception:  # noqa: BLE001, S110 - Python ignores it at this point, too
                pass
    return True


def start() -> None:
    for name in "quorun_template", "_quorun_template":
        del sys.modules[name]
    preloaded = Preloaded()
    preloaded.hide()
    ready.update((unbuffered, streams(unbuffered)) for unbuffered in (False, True))
    callbacks = prepare, preloaded.load, rehearse, begin, preloaded.adopt, close_files, atexit._run_exitfuncs
    native.setup(preloaded.hidden, importlib._find_and_load, *callbacks)
    importlib._find_and_load = native.import_hidden
    sys.path_hooks.insert(0, native.serve)
