#: file_kb 10
import os
file = open("x", "wb", 0)
try:
    while True:
        file.write(bytes(1024))
except OSError as error:
    print(os.path.getsize("x"), error)
