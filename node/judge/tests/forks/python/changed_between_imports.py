import numpy, os
print(numpy._core._multiarray_umath.__file__, numpy._core._multiarray_umath)
os.putenv("CHANGED", "1")
import pandas
print(pandas.Series(numpy.random.default_rng(1).random(3)).sum())
