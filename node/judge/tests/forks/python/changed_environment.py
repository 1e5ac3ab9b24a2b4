import os
os.environ["NUMPY_MADVISE_HUGEPAGE"] = "0"
import datetime, decimal, numpy, pickle
print(numpy._core.multiarray._get_madvise_hugepage(), numpy.random.default_rng(1).random(), numpy.linalg.det(numpy.eye(2)))
print(pickle.loads(pickle.dumps([numpy.datetime64(datetime.date(2000, 1, 1)), decimal.Decimal(1) / 3])))
