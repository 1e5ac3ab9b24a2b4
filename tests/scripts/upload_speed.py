#!/usr/bin/env python3
"""Compares how fast the nodes of a cluster on this machine write uploaded files with the speed of their disk, in turns.

tests/scripts/upload_speed.py http://127.0.0.1:8080 http://127.0.0.1:8081 http://127.0.0.1:8082 --folder /var/lib/docker
"""

import argparse
import concurrent.futures
import os
import statistics
import tempfile
import time
import urllib.request

from contest import Cluster


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("urls", nargs="+")
    parser.add_argument("--folder", required=True, help="on the disk of the nodes")
    parser.add_argument("--mb", type=int, default=100, help="size of the file that each node gets")
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()

    def distribute(url: str, content: bytes) -> None:
        name = Cluster([url]).send("POST", "/v1/files/", content)["sha256"]
        # A node answers once it has the whole file on its disk.
        for node in options.urls:
            urllib.request.urlopen(urllib.request.Request(f"{node}/v1/files/{name}", headers={"Range": "bytes=0-0"})).read()

    ratios, written = [], options.mb * len(options.urls) ** 2
    for _ in range(options.rounds):
        contents = [os.urandom(options.mb << 20) for _ in options.urls]
        with tempfile.TemporaryFile(dir=options.folder, buffering=0) as file, concurrent.futures.ThreadPoolExecutor() as pool:
            began = time.monotonic()
            file.writelines(contents * len(options.urls))
            os.fsync(file.fileno())
            disk = time.monotonic() - began
            list(pool.map(distribute, options.urls, contents))
            nodes = time.monotonic() - began - disk
        print(f"disk {written / disk:.0f} MiB/s, nodes {written / nodes:.0f} MiB/s")
        ratios.append(disk / nodes)
    print(f"median ratio {statistics.median(ratios):.2f}")


if __name__ == "__main__":
    main()
