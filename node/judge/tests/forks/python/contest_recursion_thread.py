import sys, threading
sys.setrecursionlimit(1 << 20)
threading.stack_size(1 << 26)
def depth(node):
    return 0 if node == 0 else 1 + depth(node - 1)
def main():
    print(depth(50_000))
thread = threading.Thread(target=main)
thread.start()
thread.join()
