#: wall_ms 3000
import time
print("start", flush=True)
time.sleep(60)
