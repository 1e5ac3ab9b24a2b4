"""Gives the host's Python what that of the standard image has. Python imports this module at its start."""

import os
import site
import sys

OWN = os.path.dirname(__file__)


class MatplotlibSetup:
    """Waits for the import of Matplotlib, and gives it the node's list of fonts and a backend that writes files."""

    @classmethod
    def find_spec(cls, name: str, *_: object) -> None:
        if name != "matplotlib":
            return
        os.environ.setdefault("MPLBACKEND", "module://quorun_figures")
        fonts = f"{OWN}/../cache/matplotlib"
        if "MPLCONFIGDIR" not in os.environ and os.path.isdir(fonts):
            import shutil

            # Matplotlib uses only a directory that it can write.
            own = os.environ["MPLCONFIGDIR"] = "/tmp/.matplotlib"
            if not os.path.exists(own):
                shutil.copytree(fonts, own, ignore=shutil.ignore_patterns("*lock"), copy_function=shutil.copyfile, dirs_exist_ok=True)


def use_home_for_packages() -> None:
    """Lets pip install into the home directory, as it does by itself outside of a virtual environment."""
    site.ENABLE_USER_SITE = True
    directory = site.getusersitepackages()
    sys.path.append(directory)
    site.addsitedir(directory)


def import_that_of_the_machine() -> None:
    """Runs the module that this one hides. If there is none, `site` ignores the error."""
    del sys.modules[__name__]
    place = sys.path.index(OWN)
    del sys.path[place]
    try:
        __import__(__name__)
    finally:
        sys.path.insert(place, OWN)


def serve_as_template(path: str) -> None:
    """Forks programs, and returns in each of them.

    Python calls this hook with its program's path as the last step of its start.
    """
    if path != os.path.abspath(sys.argv[0]):
        raise ImportError
    vars(sys)["path_hooks"].remove(serve_as_template)
    modules = set(sys.modules)
    finders: dict[str, object] = dict(sys.path_importer_cache)
    try:
        import quorun_forks

        quorun_forks.serve(path, modules, finders)
    except BaseException as error:  # noqa: BLE001 - the warden starts programs plainly after any failure
        os.write(2, f"this Python cannot be a template: {error!r}\n".encode())
        os._exit(1)


if os.environ.pop("QUORUN_TEMPLATE", None):
    vars(sys)["path_hooks"].insert(0, serve_as_template)
vars(sys)["meta_path"].insert(0, MatplotlibSetup)
if sys.prefix != sys.base_prefix and not site.ENABLE_USER_SITE and not os.access(sys.prefix, os.W_OK):
    use_home_for_packages()
import_that_of_the_machine()
