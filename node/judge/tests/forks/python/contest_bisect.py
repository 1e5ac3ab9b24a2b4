from bisect import bisect_left, insort
from collections import Counter, OrderedDict, deque, namedtuple
Point = namedtuple("Point", "x y")
tails = []
for value in [10, 9, 2, 5, 3, 7, 101, 18]:
    place = bisect_left(tails, value)
    tails[place : place + 1] = [value]
ordered = []
for value in 5, 1, 4:
    insort(ordered, value)
window = deque(maxlen=3)
window.extend(range(10))
print(len(tails), ordered, window, Counter("mississippi").most_common(2), Point(1, 2)._asdict(), OrderedDict(a=1))
