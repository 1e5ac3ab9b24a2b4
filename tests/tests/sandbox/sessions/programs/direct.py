"""Connects through the gateway. Its arguments are an allowed port of `localhost`, and another one."""

import os
import socket
import subprocess
import sys
from http.client import HTTPConnection

allowed, other = map(int, sys.argv[1:])


def get(host: str, port: int) -> str:
    try:
        connection = HTTPConnection(host, port, timeout=100)
        connection.request("GET", "/")
        return connection.getresponse().read().decode()
    except socket.gaierror:
        return "unknown"
    except OSError:
        return "unreachable"


# A server of the session can have the same port.
own = socket.create_server(("", allowed))
print(get("127.0.0.1", allowed))
# Only the name server is asked from here on.
assert os.system("echo 'hosts: dns' | sudo tee /etc/nsswitch.conf > /dev/null") == 0
address = socket.gethostbyname("localhost")
print(address.startswith("198.18."), get("localhost", allowed), get(address, other), get("other.invalid", allowed))
# The gateway answers in place of any other name server.
assert os.system("echo nameserver 198.19.0.2 | sudo tee /etc/resolv.conf > /dev/null") == 0
assert subprocess.getoutput("getent ahostsv4 localhost").startswith(address)
