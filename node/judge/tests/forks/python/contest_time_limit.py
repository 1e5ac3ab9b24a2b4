#: cpu_ms 200
x = 0
while True:
    x += 1
