#: stack_kb 512
import sys
sys.setrecursionlimit(1_000_000)
class Deep:
    def __repr__(self):
        return repr(Deep())
repr(Deep())
