"""The check that a test of the last release fails only for a corrected result."""

import subprocess
import sys
from pathlib import Path

import pytest
from guides import ROOT

REPORT = """<testsuite>
<testcase classname="tests.test_a" name="test_passes"/>
<testcase classname="tests.test_a" name="test_fails"><failure>E  assert 0 == 1</failure></testcase>
<testcase classname="tests.test_b" name="test_node"><failure>E  ok 1 - first
E  not ok 2 - second</failure></testcase>
</testsuite>"""
PYTHON = '"test_a::test_fails" = "the score was 1"\n'
NODE = '"test_b::test_node::second" = "the score was 1"\n'


@pytest.mark.parametrize(
    ("listing", "complaint"),
    [
        (PYTHON + NODE, ""),
        (NODE, "test_a::test_fails fails"),
        (NODE + '"test_a::test_fails" = ""', "test_a::test_fails fails"),
        (PYTHON + '"test_b::test_node" = "all of it"', "test_b::test_node::second fails"),
        (PYTHON + NODE + '"test_a::test_passes" = "nothing"', "does not fail"),
    ],
)
def test_list_must_name_exactly_the_failures(tmp_path: Path, listing: str, complaint: str) -> None:
    (tmp_path / "report").write_text(REPORT)
    (tmp_path / "list").write_text(listing)
    command = [sys.executable, str(ROOT / "tests/scripts/corrected.py"), "report", "list"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == (1 if complaint else 0)
    assert complaint in done.stderr
