import atexit, os, sys
atexit.register(print, "never")
sys.stdout.write("lost or not")
os._exit(9)
