import atexit, sys, threading
atexit.register(print, "first registered")
@atexit.register
def last():
    print("last registered", sys.is_finalizing(), "__file__" in globals())
    thread = threading.Thread(target=print, args=("started at the end",))
    thread.start()
    thread.join()
@atexit.register
def fails():
    raise ValueError("at the end")
print("end of program")
