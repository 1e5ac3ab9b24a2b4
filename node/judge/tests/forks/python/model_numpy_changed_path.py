import os, sys
os.mkdir("lib")
sys.path.insert(len(sys.path) - 1, "lib")
import re
import numpy as np
import numbers
print(np.arange(6).reshape(2, 3).sum(axis=0), isinstance(np.int64(1), numbers.Integral), re.escape("a.b"))
