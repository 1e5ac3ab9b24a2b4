"""Puts generated blocks between `<!-- figures: NAME -->` and `<!-- end of figures -->` in the pages."""

import difflib
import re
from collections import Counter

from . import tables
from .data import ROOT, Failure, Figures

PAGES = ["README.md", "docs/reference/benchmarks.md"]
START = re.compile(r"<!-- figures: (\S+) -->")
END = "<!-- end of figures -->"
BLOCK = re.compile(rf"{START.pattern}(?:(?!{START.pattern}).)*?{END}", re.DOTALL)


def splice(pages: dict[str, str], blocks: dict[str, str]) -> dict[str, str]:
    """Returns the pages with these blocks. Fails unless each block has exactly one place, so that none can go stale."""
    places = Counter(match[1] for text in pages.values() for match in BLOCK.finditer(text))
    starts = Counter(name for text in pages.values() for name in START.findall(text))
    for name in sorted({*starts, *blocks}):
        if name not in blocks:
            raise Failure(f'a page asks for the unknown figures "{name}"')
        if starts[name] != 1 or places[name] != 1:
            raise Failure(f'the pages need "<!-- figures: {name} -->" exactly once, followed by "{END}"')

    def fill(match: re.Match[str]) -> str:
        return f"<!-- figures: {match[1]} -->\n\n{blocks[match[1]]}\n\n{END}"

    return {page: BLOCK.sub(fill, text) for page, text in pages.items()}


def read() -> dict[str, str]:
    return {page: (ROOT / page).read_text(encoding="utf-8") for page in PAGES}


def report(figures: Figures) -> None:
    for page, text in splice(read(), tables.render(figures)).items():
        (ROOT / page).write_text(text, encoding="utf-8")


def check(figures: Figures) -> None:
    pages = read()
    difference: list[str] = []
    for page, text in splice(pages, tables.render(figures)).items():
        difference += difflib.unified_diff(pages[page].splitlines(True), text.splitlines(True), page, "docs/figures.json", n=1)

    if difference:
        raise Failure(f"the pages differ from the stored figures:\n{''.join(difference)}Run: tests/figures/run report")
