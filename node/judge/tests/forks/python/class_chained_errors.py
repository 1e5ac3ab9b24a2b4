def load(text):
    try:
        return int(text)
    except ValueError as error:
        raise RuntimeError(f"cannot load {text!r}") from error
try:
    load("x")
except RuntimeError:
    raise KeyError("during handling")
