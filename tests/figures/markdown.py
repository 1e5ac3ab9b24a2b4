"""Formats numbers, tables and paragraphs."""

import textwrap
from collections.abc import Iterable, Sequence

WIDTH = 140


def number(value: float) -> str:
    """Formats a value with about three significant digits."""
    return f"{value:,.0f}" if value >= 99.95 else f"{value:.1f}"


def ratio(value: float) -> str:
    return f"{value:.2f}"


def duration(ms: float) -> str:
    return f"{ms / 1000:.2f} s" if ms >= 1000 else f"{number(ms)} ms"


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Formats a table with names in the first column and figures in the others. Short rows get empty cells."""
    lines = [header, ["---"] + ["--:"] * (len(header) - 1), *rows]
    padded = [[*cells, *[""] * (len(header) - len(cells))] for cells in lines]
    return "\n".join("|" + "".join(f" {cell} |" if cell else " |" for cell in cells) for cells in padded)


def paragraph(text: str) -> str:
    return textwrap.fill(text, WIDTH, break_long_words=False, break_on_hyphens=False)


def join(*blocks: str) -> str:
    return "\n\n".join(block for block in blocks if block)
