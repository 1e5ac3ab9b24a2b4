"""Reads the examples of the guides. The opening fence of a block says what it is:

- `python`, `ts`: part of the guide's program in that language.
- `text output`: what both programs print since the previous such block. A line `…` stands for any lines.
- `LANGUAGE file=NAME`: a file that the reader saves.
- `LANGUAGE task=PATH`: a file of a task for Harbor, which tests/adapters runs.
- `LANGUAGE from=PATH`: lines of a file in the repository, which has its own tests.

A paragraph that begins with `**Needs Docker:**` marks the rest of its section, or before the first section the whole guide.

The `console` blocks are run by tests/tests/clients/manual.rs.
"""

import re
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).parents[3]
# Checks types, and that Node.js can run the files as they are.
CHECK_TYPESCRIPT = [
    "node_modules/.bin/tsc",
    *("--noEmit", "--strict", "--skipLibCheck", "--erasableSyntaxOnly", "--verbatimModuleSyntax"),
    *("--target", "es2025", "--lib", "es2025", "--module", "nodenext", "--types", "node"),
]
OUTPUT = "text output"
NEEDS_DOCKER = "**Needs Docker:**"
# Printed in the place of each output block, so that each is compared with its own example.
SEPARATOR = "--- end of example ---"
PRINT = {"python": "print", "ts": "console.log"}


@dataclass(frozen=True)
class Block:
    section: str
    fence: str
    text: str
    needs_docker: bool


def read(page: Path, ports: dict[str, str]) -> list[Block]:
    """Returns the blocks of a page, with the given ports of 127.0.0.1 replaced."""
    content = re.sub(r'(127\.0\.0\.1(?::|", )|listen\()(\d+)', lambda match: match[1] + ports.get(match[2], match[2]), page.read_text())
    blocks = []
    section = ""
    marked_sections = set()
    parts = rf"^## ([^\n]+)|^({re.escape(NEEDS_DOCKER)})|^```([^\n]*)\n(.*?)^```$"
    for heading, mark, fence, text in re.findall(parts, content, re.MULTILINE | re.DOTALL):
        if heading:
            section = heading
        elif mark:
            marked_sections.add(section)
        else:
            blocks.append(Block(section, fence, text, needs_docker="" in marked_sections or section in marked_sections))
    return blocks


def save(blocks: list[Block], folder: Path) -> None:
    """Writes the files that the reader saves, and the programs `main.py` and `main.mts`."""
    folder.mkdir(parents=True)
    for block in blocks:
        if name := block.fence.partition(" file=")[2]:
            (folder / name).write_text(block.text)
    (folder / "main.py").write_text(program(blocks, "python"))
    (folder / "main.mts").write_text(program(blocks, "ts"))


def program(blocks: list[Block], language: str) -> str:
    parts = []
    for block in blocks:
        if block.fence == language:
            parts.append(block.text)
        elif block.fence == OUTPUT:
            parts.append(f'{PRINT[language]}("{SEPARATOR}")\n')
    return "".join(parts)


def matches(shown: str, printed: str) -> bool:
    pattern = "".join(r"(?:.*\n)*" if line == "…" else re.escape(line + "\n") for line in shown.splitlines())
    return re.fullmatch(pattern, printed) is not None
