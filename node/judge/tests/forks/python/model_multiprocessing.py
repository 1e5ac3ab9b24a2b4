import multiprocessing
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
def square(x):
    return x * x
if __name__ == "__main__":
    for method in "fork", "spawn", "forkserver":
        with multiprocessing.get_context(method).Pool(2) as pool:
            print(method, pool.map(square, range(5)))
    for kind in ProcessPoolExecutor, ThreadPoolExecutor:
        with kind(2) as executor:
            print(list(executor.map(square, range(4))))
    queue = multiprocessing.Queue()
    process = multiprocessing.Process(target=queue.put, args=("from a child",))
    process.start()
    print(queue.get(), process.name)
    process.join()
    print(process.exitcode, multiprocessing.current_process().name, multiprocessing.active_children())
