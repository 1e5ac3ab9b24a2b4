import os, signal, time
print("before", flush=True)
os.kill(os.getpid(), signal.SIGINT)
time.sleep(60)
