import sys

assert int(input()) <= {"small": 3, "large": 100}[sys.argv[-1]]
