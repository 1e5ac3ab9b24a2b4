import sys

total = 0
for number in sys.stdin:
    total += int(number)
    print(total)
