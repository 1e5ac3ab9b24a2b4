import inspect
def greet(name: str, *, loud: bool = False) -> str:
    """Greets somebody."""
    return name.upper() if loud else name
print(inspect.signature(greet), inspect.getdoc(greet), inspect.getsource(greet), inspect.getfile(greet), inspect.getmodule(greet))
print(inspect.stack()[0].function, len(inspect.stack()), inspect.currentframe().f_back)
