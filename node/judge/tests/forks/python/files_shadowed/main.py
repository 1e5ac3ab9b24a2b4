import random
print(random.__file__)
import tempfile
