#: open_files 40
import os
opened = []
try:
    while True:
        opened.append(os.open("/dev/null", 0))
except OSError as error:
    print(len(opened), opened[0], opened[-1], error)
