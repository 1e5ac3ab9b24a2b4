"""Solves and installs for conda-install."""

import asyncio
import datetime
import os
import sys

import rattler

# Pins all dependencies, on every architecture.
LATEST = datetime.datetime(2026, 12, 29)


async def main(folder: str, wanted: list[str]) -> None:
    packages = await rattler.solve(
        [os.environ.get("CONDA_FORGE", "conda-forge")],
        wanted,
        virtual_packages=rattler.VirtualPackage.detect(),
        exclude_newer=LATEST,
        timestamp_policy="allow-missing",
    )
    await rattler.install(packages, folder, client=rattler.Client.default_client(), show_progress=False)
    # Rattler's threads cannot be joined, and crash if they enter an interpreter that is shutting down.
    os._exit(0)


asyncio.run(main(sys.argv[1], sys.argv[2:]))
