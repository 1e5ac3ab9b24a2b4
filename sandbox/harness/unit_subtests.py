"""Runs one test of Catch2 or doctest. Prints its output, and behind a line `# subtests` the result of each subtest.

Usage: unit_subtests.py catch2|doctest COMMAND...

Those results are left out if the test has failed by itself, because it may not have reached all of its subtests.
"""

import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from xml.etree import ElementTree

# The name of each subtest, with its message if it has failed.
Subtests = list[tuple[str, "str | None"]]


def failures(element: ElementTree.Element, *, is_deep: bool) -> Iterator[str]:
    """Yields the failed assertions and the exceptions in the XML of Catch2 or doctest."""
    for own in element.iter() if is_deep else element:
        kind = own.get("type", own.tag)
        has_failed = own.get("success") == "false" and own.tag == "Expression" and not kind.startswith("WARN")
        if has_failed or kind in ("ERROR", "Exception", "Failure", "FATAL ERROR", "FatalErrorCondition", "Skip"):
            texts = ", ".join(text.strip() for text in own.itertext() if text.strip())
            yield f"{kind} in line {own.get('line', '?')}: {texts}"


def cpp(command: list[str], *, is_doctest: bool) -> tuple[int, Subtests]:
    with tempfile.NamedTemporaryFile() as file:
        options = ["--reporters=xml", f"--out={file.name}"] if is_doctest else ["-r", "xml", "-o", file.name]
        code = subprocess.run([*command, *options], check=False).returncode
        try:
            report = ElementTree.parse(file.name)
        except ElementTree.ParseError:
            return code, []
    # doctest also lists the tests that it passes over.
    test = next((own for own in report.iter("TestCase") if own.get("skipped") != "true"), None)
    if test is None:
        return code, []
    if any(own.get("expectedFailures", "0") != "0" for own in report.iter("OverallResultsCases")):
        print("\ntest cases: 1 | 1 failed as expected")
        return code, []
    has_passed = code == 0 and test.find(".//Skip") is None
    found = [] if has_passed else list(failures(test, is_deep=True))
    # The program's last line may have no end.
    print("", *(["# passed"] if has_passed else found), sep="\n")
    # After these, doctest does not look for further subcases.
    is_cut = is_doctest and any(own.startswith(("Exception", "FATAL", "REQUIRE")) for own in found)
    if code < 0 or is_cut or (found and any(failures(test, is_deep=False))):
        return code, []
    # A section is entered again for each one within it.
    sections: dict[tuple[str, str], list[str]] = {}
    for section in test.findall("SubCase" if is_doctest else "Section"):
        own = sections.setdefault((section.get("name", ""), section.get("line", "")), [])
        own += [] if has_passed else failures(section, is_deep=True)
    return code, [(name, "\n".join(own) or None) for (name, _), own in sections.items()]


def main(framework: str, *command: str) -> int:
    code, subtests = cpp([*command], is_doctest=framework == "doctest")
    print("\n# subtests")
    for name, message in subtests:
        title = re.sub(r"[\\#]", r"\\\g<0>", name).replace("\n", " ")
        print(f"# subtest: {'' if message is None else 'not '}ok - {title}")
        for line in (message or "")[:500].splitlines():
            print(f"# | {line.strip()}")
    return code if code >= 0 else 128 - code


sys.exit(main(*sys.argv[1:]))
