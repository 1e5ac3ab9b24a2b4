#: processes 10
import threading
end = threading.Event()
count = 0
try:
    while True:
        threading.Thread(target=end.wait).start()
        count += 1
except RuntimeError as error:
    print(count, error)
end.set()
