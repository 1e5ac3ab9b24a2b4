import numpy as np
a = np.arange(12).reshape(3, 4)
print(a @ a.T, a.mean(axis=0), np.linalg.norm(a), np.fft.fft([1, 2, 3, 4]).round(3))
np.random.seed(1)
print(np.random.rand(3), np.random.default_rng(7).integers(0, 10, 5), np.float64(1) / 3, np.array([1.0, np.nan]))
print(np.array([1, 2]) / np.array([0, 1]))
a[5]
