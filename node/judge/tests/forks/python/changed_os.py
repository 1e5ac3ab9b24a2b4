import os
os.putenv = None
import numpy
