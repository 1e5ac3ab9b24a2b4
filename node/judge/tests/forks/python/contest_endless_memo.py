#: prints too deep
import functools, sys
sys.setrecursionlimit(10**9)
@functools.cache
def endless(n): return endless(n + 1)
try:
    endless(0)
except RecursionError:
    print("too deep")
