import ctypes
libc = ctypes.CDLL(None)
libc.printf(b"from C, without a flush\n")
print("from Python")
