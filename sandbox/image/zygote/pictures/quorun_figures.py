"""Default backend of Matplotlib: `plt.show()` writes figure-1.png, figure-2.png and so on to the working folder.

On a desktop, figures are closed after `show`. Here they stay until the program draws again, so that it can still save them and
tests can inspect them.
"""

import contextlib
import inspect
import itertools
import weakref
from typing import Any

from matplotlib import pyplot
from matplotlib.backends import backend_agg

FigureCanvas = backend_agg.FigureCanvasAgg

READERS = {"gcf", "gca", "gci", "savefig", "xlim", "ylim", "xticks", "yticks"}
"""Functions of pyplot that use a figure which has been shown, and do not begin a new one."""

numbers = itertools.count(1)
shown: weakref.WeakSet[Any] = weakref.WeakSet()
original_gcf = pyplot.gcf


def current_figure() -> Any:
    """Stands in for `pyplot.gcf`, through which all functions of pyplot find their figure."""
    called, frame = "gcf", inspect.currentframe()
    while frame and (frame := frame.f_back) and frame.f_globals is vars(pyplot):
        called = frame.f_code.co_name
    while shown and called not in READERS:
        pyplot.close(shown.pop())
    return original_gcf()


def show(*, block: "bool | None" = None) -> None:
    # Animations show each of their frames this way.
    if block is False:
        return
    for manager in sorted(pyplot._pylab_helpers.Gcf.get_all_fig_managers(), key=lambda manager: manager.num):
        figure = manager.canvas.figure
        if figure not in shown or figure.stale:
            with contextlib.suppress(OSError):
                figure.savefig(f"figure-{next(numbers)}.png")
            figure.stale = False
            shown.add(figure)
    pyplot.gcf = current_figure
