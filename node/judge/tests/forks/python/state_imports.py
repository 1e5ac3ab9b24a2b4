import sys
known = set(sys.modules)
def show(name):
    global known
    module = __import__(name)
    print(name, sorted(set(sys.modules) - known), sorted(vars(module)))
    known = set(sys.modules)
for name in "json", "re", "collections", "random", "xml", "urllib", "logging", "concurrent", "asyncio", "importlib", "multiprocessing", "numpy", "pandas":
    show(name)
print(sorted(sys.path_importer_cache))
import atexit, warnings
print(atexit._ncallbacks(), warnings.filters)
