import os, time
os.urandom = lambda count: bytes(count)
time.monotonic = lambda: 7
import random, threading
print(random.SystemRandom().random() == 0, threading._time() == 7)
