#: stack_kb 8192
#: prints freed
import sys
sys.setrecursionlimit(10**9)
chain = None
for _ in range(10**6):
    chain = [chain]
del chain
print("freed")
