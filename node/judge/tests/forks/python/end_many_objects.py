data = [{"n": n, "text": str(n)} for n in range(200_000)]
print(len(data), data[-1])
