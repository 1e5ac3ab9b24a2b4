#: stdin 1\n2
import sys
total = 0
try:
    while True:
        total += int(input())
except EOFError:
    print(total)
print(repr(sys.stdin.read()), sys.stdin.closed)
