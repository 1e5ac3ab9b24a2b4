import atexit
@atexit.register
def first():
    print("handlers", len(logging.root.handlers), logging.root.handlers[0].stream)
import logging
logging.basicConfig(filename="log.txt")
logging.warning("x")
print(atexit._ncallbacks())
