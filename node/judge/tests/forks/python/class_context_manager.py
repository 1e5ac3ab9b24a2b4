from contextlib import contextmanager, suppress
@contextmanager
def tag(name):
    print(f"<{name}>")
    yield
    print(f"</{name}>")
with tag("b"), suppress(ZeroDivisionError):
    print("bold")
    1 / 0
