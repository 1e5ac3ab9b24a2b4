"""Hosts in network namespaces, joined by a relay that delays and drops their IP packets. It needs TUN devices, but no netem.

Host 0 is the namespace of the suite. Its packets pass at once, so that a client's times are those of the cluster.
"""

import ctypes
import fcntl
import multiprocessing
import os
import random
import select
import struct
import subprocess
import sys
import time
from collections import deque

CLONE_NEWNET, TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x40000000, 0x400454CA, 0x1, 0x1000
SUBNET = "10.77.0.0/24"
LIBC = ctypes.CDLL(None)


def isolate() -> None:
    """Starts this script again with a network and process ids of its own, so that no process or device outlives it."""
    if os.getpid() != 1:
        os.execvp("unshare", ["unshare", "--net", "--pid", "--kill-child", "--mount-proc", sys.executable, "-uB", *sys.argv])


def address(host: int) -> str:
    return f"10.77.0.{host + 1}"


class Network:
    def __init__(self, hosts: int, delay_ms: float = 0, loss_percent: float = 0, route: str = "") -> None:
        self.namespaces: list[int] = []
        self.devices: list[int] = []
        self.cut_off = multiprocessing.RawValue("i", -1)
        """Host that reaches no other but host 0."""
        self.passed, self.dropped, self.delay_s = (multiprocessing.RawValue("d") for _ in range(3))
        for host in range(hosts + 1):
            if LIBC.unshare(CLONE_NEWNET) != 0:
                sys.exit("cannot create a network namespace")
            self.namespaces.append(os.open("/proc/self/ns/net", os.O_RDONLY))
            self.devices.append(os.open("/dev/net/tun", os.O_RDWR))
            fcntl.ioctl(self.devices[host], TUNSETIFF, struct.pack("16sH22x", b"tun0", IFF_TUN | IFF_NO_PI))
            setup = f"link set lo up\nlink set tun0 up\naddress add {address(host)} dev tun0\nroute add {SUBNET} dev tun0 {route}\n"
            subprocess.run(["ip", "-batch", "-"], input=setup, text=True, check=True)
        if LIBC.setns(self.namespaces[0], CLONE_NEWNET) != 0:
            sys.exit("cannot enter a network namespace")
        self.relay = multiprocessing.get_context("fork").Process(
            target=self.pass_on, args=(delay_ms / 1000, loss_percent / 100), daemon=True
        )
        self.relay.start()

    def on(self, host: int) -> list[str]:
        """Returns the prefix that runs a command on a host."""
        return ["nsenter", f"--net=/proc/{os.getpid()}/fd/{self.namespaces[host]}"]

    def pass_on(self, delay_s: float, loss: float) -> None:
        os.nice(-10)  # A real network does not wait for the nodes' processor.
        poll = select.epoll()
        for device in self.devices:
            poll.register(device, select.EPOLLIN)
        under_way: deque[tuple[float, int, bytes]] = deque()
        while True:
            # The timeout of epoll itself has only milliseconds.
            select.select([poll], [], [], max(0, under_way[0][0] + delay_s - time.monotonic()) if under_way else None)
            now = time.monotonic()
            for device, _ in poll.poll(0):
                packet = os.read(device, 2048)
                source, target = packet[15] - 1, packet[19] - 1
                if packet[0] >> 4 != 4:
                    continue
                if 0 in (source, target):
                    os.write(self.devices[target], packet)
                elif self.cut_off.value in (source, target):
                    continue
                elif random.random() < loss:
                    self.dropped.value += 1
                else:
                    under_way.append((now, target, packet))
            while under_way and under_way[0][0] + delay_s <= now:
                sent, target, packet = under_way.popleft()
                os.write(self.devices[target], packet)
                self.passed.value += 1
                self.delay_s.value += now - sent
