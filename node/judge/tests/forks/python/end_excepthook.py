import sys
def hook(kind, value, trace):
    print("hook", kind.__name__, value, trace.tb_lineno)
sys.excepthook = hook
raise KeyError(3)
