"""Solves and installs for conda-install."""

import asyncio
import datetime
import json
import os
import shutil
import sys
from pathlib import Path

import rattler

# Pins all dependencies, on every architecture.
LATEST = datetime.datetime(2026, 12, 29)


def keep_licences(folder: Path) -> None:
    """Copies each package's licences, which an installation leaves in the cache."""
    for file in folder.glob("conda-meta/*.json"):
        package = json.loads(file.read_text())
        licences = Path(package["extracted_package_dir"], "info/licenses")
        if licences.is_dir():
            shutil.copytree(licences, folder / "share/licenses" / package["name"], dirs_exist_ok=True)


async def main(folder: str, wanted: list[str]) -> None:
    packages = await rattler.solve(
        [os.environ.get("CONDA_FORGE", "conda-forge")],
        wanted,
        virtual_packages=rattler.VirtualPackage.detect(),
        exclude_newer=LATEST,
        timestamp_policy="allow-missing",
    )
    await rattler.install(packages, folder, client=rattler.Client.default_client(), show_progress=False)
    keep_licences(Path(folder))
    # Rattler's threads cannot be joined, and crash if they enter an interpreter that is shutting down.
    os._exit(0)


asyncio.run(main(sys.argv[1], sys.argv[2:]))
