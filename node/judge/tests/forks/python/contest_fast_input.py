#: stdin 5 3\n1 2 3 4 5\n1 3\n2 5\n4 4
import sys
def main():
    data = sys.stdin.buffer.read().split()
    n, q = int(data[0]), int(data[1])
    prefix = [0]
    for value in data[2 : 2 + n]:
        prefix.append(prefix[-1] + int(value))
    out = []
    for i in range(q):
        left, right = int(data[2 + n + 2 * i]), int(data[3 + n + 2 * i])
        out.append(prefix[right] - prefix[left - 1])
    sys.stdout.write("\n".join(map(str, out)) + "\n")
main()
