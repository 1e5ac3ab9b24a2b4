#: stack_kb 131072
import ctypes, resource, threading
print(resource.getrlimit(resource.RLIMIT_STACK), threading.stack_size())
libc = ctypes.CDLL(None)
def size_of_stack():
    attributes, size = ctypes.create_string_buffer(64), ctypes.c_size_t()
    libc.pthread_getattr_np(ctypes.c_ulong(threading.get_ident()), attributes)
    libc.pthread_attr_getstacksize(attributes, ctypes.byref(size))
    print(size.value)
thread = threading.Thread(target=size_of_stack)
thread.start()
thread.join()
