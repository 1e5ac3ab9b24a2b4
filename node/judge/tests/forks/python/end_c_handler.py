import ctypes, sys
libc = ctypes.CDLL(None)
libc.strdup.restype = ctypes.c_void_p
# dprintf is called with the exit code, which is a descriptor here, and the text.
libc.on_exit(libc.dprintf, ctypes.c_void_p(libc.strdup(b"handler of C\n")))
sys.exit(1)
