import resource, time
print(time.process_time() < 1, time.thread_time() < 1, time.time() > 1.6e9, resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)
