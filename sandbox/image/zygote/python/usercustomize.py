"""Makes the interpreter a template (`zygote` and `preload` in languages.toml).

`site` imports this at the end of the interpreter's start, before the program's path is looked at: what follows is what
`python3 PROGRAM` does by itself. Nothing of this module stays, and for everybody else it is not there: the folder is in
PYTHONPATH only as long as the interpreter waits.
"""

import os
import sys


def _hide() -> None:
    """Removes what led here."""
    folder = os.path.dirname(__file__)
    for name in "QUORUN_TEMPLATE", "PYTHONPATH":
        del os.environ[name]
    sys.path.remove(folder)
    sys.path_importer_cache.pop(folder, None)
    # As the import of a module that is not there would have done. An image's own one this hook must not stand in for.
    if sys.modules["_frozen_importlib_external"].PathFinder.find_spec("usercustomize"):
        os._exit(1)


if "QUORUN_TEMPLATE" in os.environ:
    import quorun_template

    _hide()
    quorun_template.start()
# Takes the module away again; `site` takes it for one that is not there.
raise ImportError("no module of that name", name="usercustomize")
