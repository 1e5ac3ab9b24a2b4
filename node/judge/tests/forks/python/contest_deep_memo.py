#: prints 50000 20000 20000 30000
import sys
sys.setrecursionlimit(10**6)
import functools, threading
@functools.cache
def steps(n): return n and 1 + steps(n - 1)
@functools.lru_cache(None)
def best(n): return n and 1 + max(best(k) for k in [n - 1])
def height(n): return n and 1 + sum(height(k) for k in [n - 1])
print(steps(50000), best(20000), height(20000), end=" ")
steps.cache_clear()
threading.stack_size(64 << 20)
threading.Thread(target=lambda: print(steps(30000))).start()
