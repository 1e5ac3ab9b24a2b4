code = compile("x = 1\nraise ValueError('inside')", "<generated>", "exec")
names = {}
try:
    exec(code, names)
except ValueError as error:
    print(error, names["x"], sorted(names))
print(eval("1 + 1"), type("T", (), {"a": 1}).a)
exec("def f():\n    return undefined\nf()")
