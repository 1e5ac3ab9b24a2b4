import queue, threading, time
results = queue.Queue()
def work(n):
    time.sleep(0.005 * n)
    results.put(n)
threads = [threading.Thread(target=work, args=(n,), name=f"worker-{n}") for n in range(4)]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
print(sorted(results.get() for _ in threads), threading.active_count(), threading.main_thread() is threading.current_thread())
threading.Thread(target=time.sleep, args=(100,), daemon=True).start()
print("end")
threading.Timer(0.05, print, ["after the end"]).start()
