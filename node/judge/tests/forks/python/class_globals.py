"""Module documentation."""
x: int = 3
def show():
    global y
    y = x + 1
    return __name__, __doc__, __file__, __annotations__
print(show(), y, __spec__, __package__, list(globals()))
print(__loader__.name, __loader__.path, __loader__.get_source("__main__")[:9], __import__("sys").modules["__main__"].__dict__ is globals())
