try:
    x = bytearray(1 << 62)
except MemoryError as error:
    print("too much", error)
