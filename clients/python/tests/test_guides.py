"""Runs the Python and TypeScript examples of the guides, and compares their output with the page.

With `EXECUTOR=native`, they run on native nodes, which must refuse those that are marked as needing Docker.
`RELEASED_GUIDES` names a directory with the guides of the last release. Their examples run too, unless they are the same as today's.
"""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
from guides import CHECK_TYPESCRIPT, NEEDS_DOCKER, OUTPUT, ROOT, SEPARATOR, Block, matches, read, save
from servers import EXECUTOR, eventually, sandboxed_node

from quorun import Client

PORTS = os.environ["PORTS"].split()
NODE_PORT, PEER_PORT, RECEIVER_PORT = PORTS[6:]
REPLACED_PORTS = {"8080": PORTS[0], "8081": PORTS[1], "8082": PORTS[2], "8090": NODE_PORT, "9000": RECEIVER_PORT}
PAGES = {page.stem: read(page, REPLACED_PORTS) for page in sorted(ROOT.glob("docs/guides/*.md"))}
REFUSAL = "needs a node with --executor docker"
# Time limit of a program whose first request is refused. Most of it is for the interpreter's start on a busy host.
REFUSAL_TIMEOUT_S = 20


def collect_examples(pages: dict[str, list[Block]], of_webhook: bool) -> dict[str, list[Block]]:
    """Returns the blocks that are run, by page. A page with the same ones as an earlier page is left out."""
    found: dict[tuple[tuple[str, str], ...], tuple[str, list[Block]]] = {}
    for name, page in pages.items():
        blocks = [block for block in page if (block.section == "Receive a webhook") == of_webhook]
        if any(block.fence in ("python", "ts", OUTPUT) for block in blocks):
            fences = ("python", "ts", OUTPUT, "sh") if of_webhook else ("python", "ts", OUTPUT)
            executed = tuple((block.fence, block.text) for block in blocks if block.fence in fences or " file=" in block.fence)
            found.setdefault(executed, (name + "-webhook" if of_webhook else name, blocks))
    return dict(found.values())


RELEASED_FOLDER = os.environ.get("RELEASED_GUIDES")
RELEASED_FILES = sorted(Path(RELEASED_FOLDER).glob("*.md")) if RELEASED_FOLDER else []
RELEASED_PAGES = {f"released-{page.stem}": read(page, REPLACED_PORTS) for page in RELEASED_FILES}
GUIDES = collect_examples(PAGES | RELEASED_PAGES, of_webhook=False)
# The output of a receiver comes from a second process, so it has its own test.
WEBHOOKS = collect_examples(PAGES | RELEASED_PAGES, of_webhook=True)


def command(language: str, name: str) -> list[str]:
    if language == "python":
        return [sys.executable, "-u", f"{name}.py"]
    return ["node", f"{name}.mts"]


def run(arguments: list[str], folder: Path) -> str:
    done = subprocess.run(arguments, cwd=folder, capture_output=True, text=True, timeout=180, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def assert_refused(arguments: list[str], folder: Path) -> None:
    done = subprocess.run(arguments, cwd=folder, capture_output=True, text=True, timeout=REFUSAL_TIMEOUT_S, check=False)
    assert done.returncode != 0
    assert REFUSAL in done.stderr
    assert done.stdout == ""


def texts(blocks: list[Block], fence: str) -> list[str]:
    return [block.text for block in blocks if block.fence == fence]


@pytest.fixture(scope="module")
def examples() -> Path:
    """A directory for each guide, beside the installed packages, with its TypeScript checked."""
    top = Path("release/guides").resolve()
    for name, blocks in (GUIDES | WEBHOOKS).items():
        save(blocks, top / name)
    run([*CHECK_TYPESCRIPT, *map(str, top.glob("*/*.mts"))], top.parent)
    return top


@pytest.fixture(scope="module")
def single_node() -> Iterator[str]:
    with sandboxed_node("native" if EXECUTOR == "native" else "docker", NODE_PORT, PEER_PORT) as url:
        yield url


@pytest.mark.parametrize("language", ["python", "ts"])
@pytest.mark.parametrize("guide", GUIDES)
def test_examples_print_the_shown_output(
    guide: str, language: str, examples: Path, admin: Client, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> None:
    if EXECUTOR == "native" and any(block.needs_docker for block in GUIDES[guide] if block.fence == language):
        assert_refused(command(language, "main"), examples / guide)
        return

    if guide.endswith("install-packages"):
        # Jobs in an environment need containers.
        monkeypatch.setenv("QUORUN_URL", request.getfixturevalue("single_node"))
        monkeypatch.delenv("QUORUN_TOKEN")
    else:
        # A new owner has no jobs, problems or usage yet.
        monkeypatch.setenv("QUORUN_TOKEN", admin.create_token(name=f"{guide}-{language}", role="submit").token)

    *outputs, rest = run(command(language, "main"), examples / guide).split(SEPARATOR + "\n")
    for shown, printed in zip(texts(GUIDES[guide], OUTPUT), outputs, strict=True):
        assert matches(shown, printed), f"the page shows:\n{shown}the example prints:\n{printed}"
    assert rest == ""


@pytest.mark.usefixtures("single_node")
@pytest.mark.parametrize("language", ["python", "ts"])
@pytest.mark.parametrize("guide", WEBHOOKS)
def test_receiver_accepts_only_signed_webhooks(guide: str, language: str, examples: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("QUORUN_TOKEN")
    folder = examples / guide
    log = folder / f"{language}.log"
    [curl] = texts(WEBHOOKS[guide], "sh")
    [shown] = texts(WEBHOOKS[guide], OUTPUT)
    client = Client(f"http://127.0.0.1:{NODE_PORT}")

    with log.open("w") as stdout, subprocess.Popen(command(language, "receiver"), cwd=folder, stdout=stdout) as receiver:
        try:
            eventually(log.read_text)
            with closing(HTTPConnection("127.0.0.1", int(RECEIVER_PORT), timeout=60)) as unsigned:
                unsigned.request("POST", "/", '{"verdict": "accepted", "stdout": "forged"}')
                assert unsigned.getresponse().status == 400

            run(["bash", "-c", curl], folder)
            run(command(language, "main"), folder)
            ids = [job.id for job in client.jobs(limit=2)]
            eventually(lambda: all(job.callback and job.callback["state"] == "delivered" for job in map(client.job, ids)))
        finally:
            receiver.kill()
    assert log.read_text() == "listening\n" + shown * 2


@pytest.mark.parametrize("guide", PAGES)
def test_introduction_says_what_a_guide_needs(guide: str) -> None:
    introduction = (ROOT / f"docs/guides/{guide}.md").read_text().partition("\n## ")[0]
    assert "You need" in introduction or NEEDS_DOCKER in introduction
    assert "[native nodes]" in introduction


def test_excerpts_agree_with_their_files() -> None:
    excerpts = [block for blocks in PAGES.values() for block in blocks if " from=" in block.fence]
    assert excerpts
    for block in excerpts:
        file = ROOT / block.fence.partition(" from=")[2]
        remaining = map(str.strip, file.read_text().splitlines())
        for line in block.text.splitlines():
            assert line.strip() in remaining, f"{file} lacks this line, or has it earlier: {line}"


def test_only_changed_examples_run_again() -> None:
    page = PAGES["run-code"]
    reworded = [*page, Block("More", "json", "{}", needs_docker=False)]
    changed = [*page, Block("More", "python", "print()", needs_docker=False)]
    pages = {"today": page, "reworded": reworded, "changed": changed}
    assert list(collect_examples(pages, of_webhook=False)) == ["today", "changed"]
    assert list(collect_examples(pages, of_webhook=True)) == ["today-webhook"]


def test_only_dots_match_other_output() -> None:
    assert matches("a\n…\nd\n", "a\nb\nc\nd\n")
    for shown, printed in ("a\n", "ab\n"), ("a\n", "a\nb\n"), (".\n", "a\n"), ("…\nd\n", "cd\n"):
        assert not matches(shown, printed)
