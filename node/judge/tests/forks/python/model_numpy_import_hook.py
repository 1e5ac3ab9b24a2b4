import six
import json, collections
from numpy.linalg import det
import numpy as np
print(round(det(np.eye(3) * 2)), json.dumps(np.ones(2).tolist()), np.random.default_rng(1).integers(9))
