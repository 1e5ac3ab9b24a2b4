import __main__
import traceback
print(__file__, __name__, hasattr(__main__, "x"))
traceback.print_stack()
def fail():
    raise RuntimeError("in helper")
