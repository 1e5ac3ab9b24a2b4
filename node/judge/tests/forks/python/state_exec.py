import os, sys
print("before", flush=True)
os.execv(sys.executable, [sys.executable, "-c", "import os, sys; print(sys.argv, sorted(os.environ.items()), sorted(os.listdir('/proc/self/fd')))"])
