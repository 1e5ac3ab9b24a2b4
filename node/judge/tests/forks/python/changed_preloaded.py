import math
math.log = lambda value: -3
import random
print(random.expovariate())
