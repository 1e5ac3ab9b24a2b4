import os, signal, time
print("lost, because nothing flushes it")
os.kill(os.getpid(), signal.SIGTERM)
time.sleep(60)
