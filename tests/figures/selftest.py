"""Tests of `report` and the checks, which run the command in a copy of the files that it reads."""

import json
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

from . import data, pages
from .data import ROOT, Failure, Figures, Measurement
from .parts import PARTS


def measurement(version: str, profile: str = "release") -> Measurement:
    """Returns an invented measurement of the part `node-killed`."""
    return {
        "version": version,
        "profile": profile,
        "commit": "0" * 40,
        "date": "2000-01-01",
        "machine": {"cores": 3, "processor": "abacus", "memory_gib": 1, "kernel": "6.1"},
        "seconds": 1,
        "results": {"times_ms": [111, 777, 888], "image": f"quorun/sandbox:{version}"},
    }


class Commands(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.root)
        for directory in "tests/figures", "deploy/lib":
            shutil.copytree(ROOT / directory, self.root / directory)
        (self.root / "docs/reference").mkdir(parents=True)
        for file in *pages.PAGES, "Cargo.toml", "deploy/release.sh", "docker-compose.yaml":
            shutil.copy(ROOT / file, self.root / file)

        self.readme = self.root / "README.md"
        self.file = self.root / "docs/figures.json"
        self.file.write_text(json.dumps({"node-killed": measurement("0.0.1")}))
        self.figures("report", status=0)

    def figures(self, command: str, *, status: int) -> str:
        result = subprocess.run([self.root / "tests/figures/run", command], capture_output=True, text=True, timeout=60, check=False)
        self.assertEqual(result.returncode, status, result.stderr)
        return result.stderr

    def test_report_writes_figures_with_their_version(self) -> None:
        for page in pages.PAGES:
            text = " ".join((self.root / page).read_text().split())
            self.assertIn("| 777 ms |", text)
            self.assertIn("version 0.0.1, profile `release`", text)
            self.assertIn("not measured", text)
        self.figures("check", status=0)

    def test_check_shows_edited_figure(self) -> None:
        self.readme.write_text(self.readme.read_text().replace("777 ms", "77 ms"))
        self.assertRegex(self.figures("check", status=1), r"\n-.*\| 77 ms .*\n\+.*\| 777 ms ")

    def test_check_rejects_changed_data(self) -> None:
        self.file.write_text(self.file.read_text().replace("888", "999"))
        self.assertIn("999 ms", self.figures("check", status=1))

    def test_release_rejects_old_figures(self) -> None:
        self.assertIn("node-killed was measured on 0.0.1", self.figures("check-release", status=1))

    def test_set_version_relabels_nothing(self) -> None:
        stored = self.file.read_text()
        # The copy lacks most places of the version, so the script's status says nothing.
        script = ". deploy/lib/version.sh; for_version_places replace_version 99.0.0"
        subprocess.run(["bash", "-c", script], cwd=self.root, capture_output=True, timeout=60, check=False)

        self.assertIn("sandbox:99.0.0", (self.root / "docker-compose.yaml").read_text())
        self.assertEqual(self.file.read_text(), stored)
        self.figures("check", status=0)


class Splice(unittest.TestCase):
    BLOCK = f"<!-- figures: a -->\n\nold\n\n{pages.END}"

    def test_keeps_text_around_block(self) -> None:
        page = f"before\n{self.BLOCK}\nafter\n"
        self.assertEqual(pages.splice({"page": page}, {"a": r"new \1"}), {"page": page.replace("old", r"new \1")})

    def test_rejects_wrong_markers(self) -> None:
        for page in "", self.BLOCK * 2, "<!-- figures: a -->", self.BLOCK + self.BLOCK.replace(" a ", " b "):
            with self.subTest(page), self.assertRaises(Failure):
                pages.splice({"page": page}, {"a": "new"})


class Release(unittest.TestCase):
    def check(self, figures: Figures) -> None:
        data.check_release(figures, list(PARTS), "2.0.0")

    def setUp(self) -> None:
        self.figures = {part: measurement("2.0.0") for part in PARTS}

    def test_accepts_complete_figures(self) -> None:
        self.check(self.figures)

    def test_rejects_one_old_part(self) -> None:
        with self.assertRaisesRegex(Failure, "idle was measured on 1.9.0"):
            self.check(self.figures | {"idle": measurement("1.9.0")})

    def test_rejects_trial(self) -> None:
        with self.assertRaisesRegex(Failure, "idle was measured with the profile trial"):
            self.check(self.figures | {"idle": measurement("2.0.0", "trial")})

    def test_rejects_missing_part(self) -> None:
        del self.figures["idle"]
        with self.assertRaisesRegex(Failure, "idle is not measured"):
            self.check(self.figures)
