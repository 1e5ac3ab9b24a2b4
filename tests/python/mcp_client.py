"""Uses the tools of a cluster with the official client of the Model Context Protocol, each call at another node.

Usage: mcp_client.py [--program QUORUN] URL..., with the value of the Authorization header in TOKEN. With a program, the
client talks to "quorun mcp" instead of the nodes.
"""

import asyncio
import os
from argparse import ArgumentParser
from itertools import cycle
from typing import Any

import httpx2
from mcp import Client, StdioServerParameters, stdio_client
from mcp.client.streamable_http import streamable_http_client

parser = ArgumentParser()
parser.add_argument("--program")
parser.add_argument("urls", nargs="+")
options = parser.parse_args()
urls = cycle(options.urls)


async def call(mode: str, tool: str, **arguments: Any) -> Any:
    """Calls a tool, and returns the result."""
    token, url = os.environ["TOKEN"], next(urls)
    async with httpx2.AsyncClient(headers={"Authorization": token}, timeout=300, trust_env=False) as http:
        if options.program:
            env = {"QUORUN_TOKEN": token.removeprefix("Bearer ")}
            server = StdioServerParameters(command=options.program, args=["mcp", "--url", url], env=env)
            transport = stdio_client(server)
        else:
            transport = streamable_http_client(f"{url}/mcp", http_client=http)
        async with Client(transport, mode=mode) as client:
            tools = {known.name for known in (await client.list_tools()).tools}
            assert tool in tools, tools
            return await client.call_tool(tool, arguments, progress_callback=report)


reports: list[float] = []


async def report(progress: float, total: float | None, message: str | None) -> None:
    """Notes the progress of a call."""
    assert total is None and message, (total, message)
    reports.append(progress)


async def cancel_after_two_reports() -> None:
    """Ends the job of the call that is under way."""
    async with asyncio.timeout(60), httpx2.AsyncClient(timeout=None, trust_env=False) as http:
        while len(reports) < 2:
            await asyncio.sleep(0.05)
        response = await http.delete(f"{options.urls[0]}/v1/jobs?state=queued,running", headers={"Authorization": os.environ["TOKEN"]})
        response.raise_for_status()


async def main() -> None:
    """Calls all tools, in both generations of the protocol."""
    for mode in ["auto", "legacy"]:
        ran = await call(mode, "run_code", language="python", code="print(input())", stdin="hello")
        assert not ran.is_error and ran.content[0].text == "hello", ran
        assert ran.structured_content["verdict"] == "accepted", ran
        wrong = await call(mode, "run_code", language="python", code="print(1 / 0)")
        assert wrong.is_error and "ZeroDivisionError" in wrong.content[0].text, wrong
        reports.clear()
        await asyncio.gather(call(mode, "run_code", language="bash", code="sleep 600", timeout_ms=60_000), cancel_after_two_reports())
        assert reports[:2] == [1, 2], reports
        created = await call(mode, "create_session")
        session = created.structured_content["session_id"]
        await call(mode, "write_file", session_id=session, path="a.txt", content="six")
        await call(mode, "run_in_session", session_id=session, code="x = len(open('a.txt').read())")
        shown = await call(mode, "run_in_session", session_id=session, code="x * 2")
        assert shown.content[0].text == "6", shown
        read = await call(mode, "read_file", session_id=session, path="a.txt")
        assert read.content[0].text == "six", read
        edits = [call(mode, "edit_file", session_id=session, path="./a.txt", old_text=old, new_text=old.upper()) for old in "six"]
        assert not any(edited.is_error for edited in await asyncio.gather(*edits))
        printed = await call(mode, "run_command", session_id=session, command="cat a.txt")
        assert printed.content[0].text == "SIX", printed
        other = await call(mode, "run_in_session", session_id=session, code="typeof x", language="javascript")
        assert other.content[0].text == "'undefined'", other
        await call(mode, "close_session", session_id=session)
        gone = await call(mode, "read_file", session_id=session, path="a.txt")
        assert gone.is_error and "expired" in gone.content[0].text, gone
        languages = await call(mode, "list_languages")
        assert "python: " in languages.content[0].text, languages
    print("ok")


asyncio.run(main())
