import os, time, math
print(os.__file__, time, math.pi)
import queue
print(queue.Queue)
