"""Installs Python from conda-forge into the folder that the argument names."""

import asyncio
import sys

import rattler


async def main() -> None:
    packages = await rattler.solve(["conda-forge"], ["python 3.10.*"], virtual_packages=rattler.VirtualPackage.detect())
    await rattler.install(packages, sys.argv[1], show_progress=False)


asyncio.run(main())
