def numbers():
    try:
        n = 0
        while True:
            yield n
            n += 1
    finally:
        print("generator closed")
iterator = numbers()
print(next(iterator), next(iterator))
