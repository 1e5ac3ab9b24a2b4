#!/usr/bin/env python3
"""Builds the manual as a searchable site in target/manual. Needs mdBook.

The navigation follows docs/README.md, so the pages are listed in one place only.
"""

import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
SITE = ROOT / "target/manual"
INDEX = ROOT / "docs/README.md"
LINK = re.compile(r"\[([^\]]*)\]\(([^():#\s]+)[^()\s]*\)")

# The default preprocessors rename README.md, but not the links to it.
# The changelog mentions every feature, so in a search it would displace the pages that explain them.
SETTINGS = """
book.title = "Quorun"
build = { use-default-preprocessors = false, create-missing = false }

[output.html]
no-section-label = true
fold.enable = true
search.chapter."CHANGELOG.md".enable = false
"""


def linked_pages(text: str, directory: Path) -> list[Path]:
    return [(directory / file).resolve() for _, file in LINK.findall(text) if file.endswith(".md")]


def navigation() -> tuple[str, set[Path]]:
    """Returns mdBook's SUMMARY.md, and the pages in it."""
    lines = []
    pages: set[Path] = set()

    def add(page: Path, indent: str = "") -> None:
        if page not in pages:
            pages.add(page)
            title = page.read_text().splitlines()[0].removeprefix("# ")
            lines.append(f"{indent}- [{title}]({page.relative_to(ROOT)})")

    for name in ["README.md", "docs/README.md", "docs/alternatives.md", "docs/troubleshooting.md", "CHANGELOG.md"]:
        add(ROOT / name)
    for part in INDEX.read_text().split("\n## ")[1:]:
        lines.append(f"\n# {part.splitlines()[0]}\n")
        for page in linked_pages(part, INDEX.parent):
            add(page)
            if page.name == "README.md":
                for child in sorted(page.parent.glob("*.md")):
                    add(child, "  ")
    return "\n".join(lines), pages


def copy(file: Path, source: Path) -> Path:
    target = source / file.relative_to(ROOT)
    target.parent.mkdir(parents=True, exist_ok=True)
    return Path(shutil.copy(file, target))


def stage(page: Path, pages: set[Path], source: Path) -> None:
    """Copies a page and the files that it links. A link that a site cannot serve becomes the path in the repository."""

    def convert(link: re.Match[str]) -> str:
        target = (page.parent / link[2]).resolve()
        if target in pages or not target.exists():
            return link[0]
        if target.is_dir() or target.suffix == ".md":
            return f"{link[1]} (`{target.relative_to(ROOT)}`)"
        copy(target, source)
        return link[0]

    copy(page, source).write_text(LINK.sub(convert, page.read_text()))


def main() -> None:
    summary, pages = navigation()
    unlisted = sorted(str(page.relative_to(ROOT)) for page in set(ROOT.glob("docs/**/*.md")) - pages)
    if unlisted:
        sys.exit(f"docs/README.md does not list {', '.join(unlisted)}")
    if sys.argv[1:] == ["--check"]:
        return
    if not shutil.which("mdbook"):
        sys.exit("mdBook is missing; install it with: cargo install --locked mdbook")

    with tempfile.TemporaryDirectory() as directory:
        source = Path(directory, "src")
        for page in pages:
            stage(page, pages, source)
        (source / "SUMMARY.md").write_text(summary)
        Path(directory, "book.toml").write_text(SETTINGS)
        subprocess.run(["mdbook", "build", "--dest-dir", str(SITE), directory], check=True)


if __name__ == "__main__":
    main()
