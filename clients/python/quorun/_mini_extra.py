"""`quorun-mini-extra`: mini-swe-agent's `mini-extra`, with sessions in place of Docker's containers.

Its runners pass an instance's image only to classes that they know by name, so ours takes the name `docker`.
"""

import shlex
import weakref
from concurrent.futures import Future
from typing import Any

from minisweagent import environments
from minisweagent.run.utilities import mini_extra

from ._loop import start
from ._tasks.plan import internet_hosts
from ._transport import log
from .errors import QuorunError
from .minisweagent import QuorunEnvironment

_finalizers: list["weakref.finalize[[], InstanceEnvironment]"] = []
_removals: list[Future[None]] = []


class InstanceEnvironment(QuorunEnvironment):
    """An environment that ends with its last reference, because the runners do not call `cleanup`."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(**{"interpreter": ["bash", "-lc"], "network": internet_hosts(), **settings})
        self._terms.has_internet = "network" not in settings
        session = self.session._async
        # A finalizer can run in the client's own thread, so it must not wait.
        self._finalizer = weakref.finalize(self, lambda: _removals.append(start(session.delete())))
        _finalizers.append(self._finalizer)
        if not self.session.info().root:
            raise QuorunError("the images of benchmarks need a token whose sessions may be root")
        if self.config.cwd:
            # `docker run --workdir` creates the directory.
            self.session.command(f"mkdir -p -- {shlex.quote(self.config.cwd)}", user="root", env={"BASH_ENV": ""})

    def cleanup(self) -> None:
        self._finalizer()


def main() -> None:
    environments._ENVIRONMENT_MAPPING["docker"] = f"{__name__}.{InstanceEnvironment.__name__}"
    try:
        mini_extra.main()
    finally:
        for finalizer in _finalizers:
            finalizer()
        for removal in _removals:
            if error := removal.exception():
                log.warning("a session stays until it expires: %s", error)
