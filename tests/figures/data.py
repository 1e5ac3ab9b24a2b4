"""The data file: a JSON object with one measurement for each part.

Parts can be repeated one by one, so each measurement has its own version, profile and machine.
"""

import json
import re
from pathlib import Path
from typing import Any, TypedDict

ROOT = Path(__file__).resolve().parents[2]
FILE = ROOT / "docs/figures.json"
LOGS = ROOT / "target/figures"
TRIAL_FILE = LOGS / "trial.json"

Results = dict[str, Any]


class Failure(Exception):
    """An error whose message is all that the user needs."""


class Machine(TypedDict):
    cores: int
    processor: str
    memory_gib: float
    kernel: str


class Origin(TypedDict):
    version: str
    profile: str
    commit: str
    date: str
    machine: Machine


class Measurement(Origin):
    seconds: int
    results: Results


Figures = dict[str, Measurement]


def load(file: Path) -> Figures:
    try:
        figures: Figures = json.loads(file.read_text())
    except (OSError, ValueError) as error:
        raise Failure(f"cannot read {file}: {error}") from error
    return figures


def store(file: Path, part: str, measurement: Measurement) -> None:
    """Replaces the measurement of one part. An interruption leaves the file intact."""
    figures = load(file) | {part: measurement}
    new = file.with_suffix(".new")
    new.write_text(json.dumps(figures, indent=2, allow_nan=False) + "\n")
    new.replace(file)


def tree_version() -> str:
    return str(re.findall(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[0])


def check_release(figures: Figures, parts: list[str], version: str) -> None:
    """Fails unless all parts were measured on this version."""
    reasons = {part: "is not measured" for part in parts if part not in figures}
    for part, measurement in figures.items():
        if measurement["version"] != version:
            reasons[part] = f"was measured on {measurement['version']}"
        elif measurement["profile"] not in ("release", "dist"):
            reasons[part] = f"was measured with the profile {measurement['profile']}"

    if reasons:
        lines = "".join(f"  {part} {reason}\n" for part, reason in reasons.items())
        raise Failure(f"the release {version} needs figures of its own:\n{lines}Run: tests/figures/run measure {' '.join(reasons)}")
