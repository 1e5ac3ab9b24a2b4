"""Guard of unit_tester.sh. Runs a tester, and records the source that ends it with 0."""

import os
import runpy
import sys
import traceback
from pathlib import Path


def main() -> None:
    del sys.argv[0]
    ended = Path(os.environ["QUORUN_ENDED"])
    root = os.path.dirname(os.environ["QUORUN_HARNESSES"])
    ender = os.path.abspath(sys.argv[0])
    sys.path[0] = os.path.dirname(ender)
    sys.path.append(os.getcwd())

    try:
        runpy.run_path(ender, run_name="__main__")
    except SystemExit as error:
        if error.code:
            raise
        # A library exits on behalf of its caller.
        names = [frame.filename for frame in traceback.extract_tb(error.__traceback__)]
        ender = [name for name in names if name.startswith(root) or not name.startswith(("/", "<frozen"))][-1]
    except Exception as error:  # noqa: BLE001
        frames = error.__traceback__
        while frames and frames.tb_frame.f_code.co_filename != ender:
            frames = frames.tb_next
        traceback.print_exception(type(error), error, frames)
        sys.exit(1)
    ended.write_text(ender)


main()
