"""Must print the same, and end in the same way, whether it is forked from a template or not."""

import atexit
import json
import os
import sys
import threading


def depth() -> int:
    try:
        return 1 + depth()
    except RecursionError:
        return 0


atexit.register(print, "ended")
print(json.dumps([sys.argv, __file__, sys.path[0], os.getcwd(), sorted(os.environ)]))
thread = threading.Thread(target=print, args=[depth()])
thread.start()
thread.join()
raise ValueError("as intended")
