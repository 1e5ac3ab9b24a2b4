#: stdin 3\n10 20 30\n
import io, os, sys
input = io.BytesIO(os.read(0, os.fstat(0).st_size)).readline
n = int(input())
values = list(map(int, input().split()))
sys.stdout.write(str(max(values) * n))
