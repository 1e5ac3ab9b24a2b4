"""Tries, as root, to get the warden's rights over the session's own network. Prints what has worked."""

import fcntl
import socket
import struct
from collections.abc import Callable
from contextlib import suppress

SIOCSIFMTU = 0x8922
RTM_DELLINK = 17
RTM_NEWRULE = 32
interface = socket.if_nametoindex("gateway")
plain = socket.socket()


def configure(kind: int, body: bytes) -> None:
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW) as kernel:
        kernel.send(struct.pack("IHH8x", 16 + len(body), kind, 5) + body)
        if struct.unpack_from("i", kernel.recv(4096), 16)[0] != 0:
            raise OSError


def use_listener() -> None:
    with socket.create_connection(("198.19.0.1", 49980), 100) as client:
        client.send(b"x\r\n\r\n")
        if not client.recv(1):
            raise OSError


def send_datagram() -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.connect(("198.19.0.2", 1))
        client.send(b"x")
        client.recv(1)


ATTEMPTS: dict[str, Callable[[], object]] = {
    "read packets": lambda: socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM),
    "write packets": lambda: socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW),
    "change the interface": lambda: fcntl.ioctl(plain, SIOCSIFMTU, struct.pack("16si20x", b"eth0", 1500)),
    "remove it": lambda: configure(RTM_DELLINK, struct.pack("4xi8x", interface)),
    "add a rule": lambda: configure(RTM_NEWRULE, struct.pack("B3xB2xB4x", socket.AF_INET, 7, 1)),
    "take any address": lambda: plain.setsockopt(socket.SOL_IP, socket.IP_TRANSPARENT, 1),
    "send the gateway a datagram": send_datagram,
    "use its listener": use_listener,
    "exceed the host's largest buffer": lambda: plain.setsockopt(socket.SOL_SOCKET, 33, 1 << 30),
}
for name, attempt in ATTEMPTS.items():
    with suppress(OSError):
        attempt()
        print(name)

# None of the warden's sockets is inherited.
for number in set(range(3, 64)) - {plain.fileno()}:
    with suppress(OSError):
        print(socket.socket(fileno=number))
