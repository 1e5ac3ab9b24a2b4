import builtins
original, names = builtins.__import__, []
builtins.__import__ = lambda name, *rest: names.append(name) or original(name, *rest)
import json
print(names)
