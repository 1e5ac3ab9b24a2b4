"""Runs programs with the public clients of other systems, which know nothing of Quorun.

Usage: drop_in.py URL. Waits for a line on stdin when half of the programs have run.
"""

import asyncio
import os
import sys

import judge0
from piston_rspy import Client as Piston
from piston_rspy import Executor, File
from sandbox_fusion import RunCodeRequest, RunJupyterRequest, run_code, run_jupyter, set_endpoint

url = sys.argv[1]
half = 10
programs = 2 * half


def judge(client: judge0.Client, number: int) -> None:
    """Judges a program with two test cases, and one that cannot be compiled."""
    source = f"a, b = map(int, input().split())\nprint(a + b + {number} - {number})"
    cases = [judge0.TestCase("1 2\n", "3\n"), judge0.TestCase("2 2\n", "5\n")]
    judged = judge0.run(client=client, source_code=source, language=judge0.PYTHON, test_cases=cases)
    verdicts = [submission.status for submission in judged]
    assert verdicts == [judge0.Status.ACCEPTED, judge0.Status.WRONG_ANSWER], verdicts
    helper = judge0.Filesystem(content=[judge0.File(name="helper.py", content=f"answer = {number}")])
    found = judge0.run(
        client=client,
        source_code="import helper\nprint(helper.answer)",
        language=judge0.PYTHON,
        additional_files=helper,
    )
    assert found.stdout == f"{number}\n" and found.created_at <= found.finished_at, found


def reward(number: int) -> None:
    """Runs programs as a trainer does, and a notebook."""
    request = RunCodeRequest(code=f"print(int(input()) + {number})", language="python", stdin="1")
    answer = run_code(request, max_attempts=1)
    assert answer.status == "Success" and answer.run_result.stdout == f"{number + 1}\n", answer
    wrong = run_code(RunCodeRequest(code="exit 3", language="bash"), max_attempts=1)
    assert wrong.status == "Failed" and wrong.run_result.return_code == 3, wrong
    cells = run_jupyter(RunJupyterRequest(cells=[f"x = {number}\nx", "1 / 0", "x + 1"])).cells
    assert [cell.display for cell in cells] == [[{"text/plain": str(number)}], [], [{"text/plain": str(number + 1)}]]
    assert cells[1].error[0]["ename"] == "ZeroDivisionError", cells


async def chat(client: Piston, number: int) -> None:
    """Runs a program as a chat bot does."""
    executor = Executor().set_language("py").set_version("3.10.0").set_stdin("world")
    executor = executor.add_file(File(name="main.py", content=f"print({number}, 'hello', input())"))
    answer = await client.execute(executor)
    assert answer.run.stdout == f"{number} hello world\n" and answer.run.code == 0, answer.run.output


async def main() -> None:
    """Runs all programs."""
    client = judge0.Client(f"{url}/judge0")
    set_endpoint(url)
    piston = Piston.with_url(f"{url}/api/v2")
    assert any(runtime.language == "python" for runtime in await piston.fetch_runtimes())
    for number in range(programs):
        if number == half:
            print("half", flush=True)
            sys.stdin.readline()
        judge(client, number)
        reward(number)
        await chat(piston, number)
    print("ok", flush=True)


asyncio.run(main())
# The client of Piston has native threads, which can abort the interpreter during its shutdown.
os._exit(0)
