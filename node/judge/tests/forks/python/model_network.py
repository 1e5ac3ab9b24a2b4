import urllib.request
try:
    urllib.request.urlopen("http://127.0.0.1:9", timeout=1)
except OSError as error:
    print(type(error).__name__, error)
import socket
left, right = socket.socketpair()
left.send(b"x")
print(right.recv(1))
socket.create_connection(("127.0.0.1", 9), timeout=1)
