import os, sys
sys.stdout.write("a")
sys.stdout.flush()
if os.fork() == 0:
    sys.stdout.write("b")
    sys.exit(0)
os.wait()
try:
    os.wait()
except ChildProcessError as error:
    print(error)
