"""Tokens, end users, lists, webhooks and interactive jobs."""

import asyncio
import time
from datetime import date
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from servers import Cluster

from quorun import (
    AsyncClient,
    Attachment,
    Client,
    ClusterError,
    Job,
    JobError,
    Output,
    Reconnected,
    RequestError,
    WebhookError,
    verify_webhook,
)


def test_token_is_created_rotated_and_revoked(cluster: Cluster) -> None:
    admin = Client(cluster.urls[0], token=cluster.admin_token)
    first = admin.create_token(name="rotated", role="read", end_user_limits={"max_jobs": 2})
    assert first.token not in repr(first) and [token.id for token in admin.tokens(name="rotated")] == [first.id]
    second = admin.rotate_token(first.id, grace_s=600)
    assert (admin.token(first.id).replaced_by, second.end_user_limits) == (second.id, {"max_jobs": 2})
    reader = Client(cluster.urls[0], token=second.token)
    assert "bash" in [language.name for language in reader.languages()]
    admin.revoke_token(second.id)
    with pytest.raises(RequestError, match="401"):
        reader.languages()


def test_end_user_has_results_and_usage(admin: Client) -> None:
    name = "ä/b, c+d&e"
    site = Client(token=admin.create_token(name="site", role="submit").token)
    site.put_problem("one", statement="Print 1", tests=[{"expected": "1"}])
    site.run("bash", "true", end_user="other")
    browser = Client(token=site.create_temporary_token(end_user=name).token)
    [problem] = browser.problems()
    assert (browser.problem(problem.name, include="content").content or {})["statement"] == "Print 1"
    job = browser.run("bash", "echo 1", problem=problem.name)

    assert [listed.id for listed in browser.jobs()] == [listed.id for listed in site.jobs(end_user=name)] == [job.id]
    [row] = site.results(end_user=name).owners
    assert [submission.best["id"] for submission in row.problems.values()] == [job.id]
    [usage] = site.usage(end_user=name, from_=date.fromisoformat(job.submitted_at[:10]), group_by=["owner", "end_user"])
    assert (usage.end_user, usage.day, usage.jobs) == (name, None, 1)
    with site.session(end_user=name) as session:
        assert [listed.id for listed in site.sessions(end_user=name)] == [session.id]
    assert admin.delete_end_user("other", owner="site").jobs == 1
    site.delete_end_user(name)
    assert list(site.jobs()) == []


def test_problem_is_edited_in_parts(client: Client) -> None:
    first = client.put_problem("edited", if_none_match="*", title="One", statement="Print 1", tests=[{"expected": "1"}])
    old = client.run("bash", "echo 1", problem="edited")
    second = client.edit_problem("edited", if_match=first.etag, statement=None, tests=[{"expected": "2"}])
    content = client.problem("edited", include="content").content or {}
    assert (content["title"], "statement" in content, content["tests"][0]["expected"]) == ("One", False, "2")
    new = client.run("bash", "echo 2", problem="edited")
    for outdated, job in [(True, old), (False, new)]:
        assert [record.id for record in client.submissions(problem="edited", outdated=outdated)] == [job.id]

    with pytest.raises(RequestError, match="412"):
        client.edit_problem("edited", if_match=first.etag, title="Late")
    with pytest.raises(RequestError, match="412"):
        client.put_problem("edited", if_none_match="*", tests=[{"expected": "3"}])
    with pytest.raises(RequestError, match="412"):
        client.delete_problem("edited", if_match=first.etag)
    client.delete_problem("edited", if_match=second.etag)


def test_submissions_are_listed_read_and_deleted(client: Client) -> None:
    client.put_problem("recorded", tests=[{"expected": "1"}])
    ada, bob = (client.run("bash", "echo 2", problem="recorded", end_user=name) for name in ["first", "second"])
    record = client.submission(ada.id)
    assert record.failed_test and (record.source, record.failed_test.stdout) == ("echo 2", "2\n")
    page = client.results(problem="recorded", limit=1)
    assert [row.end_user for row in client.results(problem="recorded", cursor=page.next_cursor).owners] == ["second"]
    client.delete_submission(ada.id)
    assert [record.id for record in client.submissions(problem="recorded")] == [bob.id]
    client.delete_problem("recorded")


def test_problems_are_selected_by_labels(admin: Client) -> None:
    site = Client(token=admin.create_token(name="catalogue", role="submit").token)
    for name, labels in {"both": ["a, b", "published"], "draft": ["a, b"], "plain": ["published"]}.items():
        assert site.put_problem(name, labels=labels, tests=[{"expected": "1"}]).labels == labels
    assert [problem.name for problem in site.problems(label=["a, b", "published"])] == ["both"]
    browser = Client(token=site.create_temporary_token(end_user="ada", problem_labels=["published"]).token)
    assert [problem.name for problem in browser.problems(search="A")] == ["plain"]


def test_lists_continue_over_pages(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorun._lists.PAGE_SIZE", 2)
    for n in range(4):
        client.run("bash", f"echo {n}", labels=["paged"])
    assert [int(job.stdout) for job in client.jobs(label="paged", limit=3, include=["output", "source"])] == [3, 2, 1]
    assert [job.ok for job in client.jobs(label="paged", limit=9)] == [True] * 4
    assert client.upload(b"listed") in [file.sha256 for file in client.files()]


def test_webhook_is_verified(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    received: list[tuple[bytes, str]] = []

    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            received.append((self.rfile.read(int(self.headers["Content-Length"])), self.headers["Quorun-Signature"]))
            self.send_response_only(204)
            self.end_headers()

    secret = "sécret word"
    with HTTPServer(("127.0.0.1", 0), Receiver) as server:
        client.submit("bash", "echo ä", callback={"url": f"http://127.0.0.1:{server.server_port}", "secret": secret})
        server.timeout = 60
        server.handle_request()
    [(body, signature)] = received
    assert verify_webhook(body, signature, secret).stdout == verify_webhook(body.decode(), signature, secret).stdout == "ä\n"

    for forged in (body + b" ", signature, secret), (body, signature, "another"), (body, signature.replace("t=", "t=0"), secret):
        with pytest.raises(WebhookError, match="does not match"):
            verify_webhook(*forged)
    for malformed in None, "", "t=1,v1=ä", signature[:-1]:
        with pytest.raises(WebhookError, match="malformed"):
            verify_webhook(body, malformed, secret)
    later = time.time() + 400
    monkeypatch.setattr(time, "time", lambda: later)
    with pytest.raises(WebhookError, match="300 s"):
        verify_webhook(body, signature, secret)


def read_until(program: Attachment, end: str) -> str:
    text = ""
    for event in program:
        text += event.text if isinstance(event, Output) else ""
        if text.endswith(end):
            return text
    raise AssertionError(f"the output has ended after {text!r}")


def test_terminal_takes_input_size_and_signals(client: Client) -> None:
    job = client.submit("bash", "echo up; read; stty size; read", interactive=True, terminal={"rows": 24, "columns": 80})
    with client.attach(job.id) as program:
        read_until(program, "up\r\n")
        with pytest.raises(ValueError, match="1 to 1000"):
            program.resize(0, 80)
        program.resize(50, 120)
        program.write("\n")
        read_until(program, "50 120\r\n")
        program.signal("KILL")
        *_, last = program
        assert isinstance(last, Job) and last.signal == 9
        program.write("too late")


def test_attachment_continues_at_another_node(cluster: Cluster) -> None:
    writers: list[asyncio.StreamWriter] = []

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writers.append(writer)
        while chunk := await reader.read(65536):
            writer.write(chunk)

    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        from_node, to_node = await asyncio.open_connection(*cluster.addresses[0].split(":"))
        await asyncio.gather(copy(reader, to_node), copy(from_node, writer))

    async def main() -> None:
        job = await AsyncClient().submit("bash", r"printf 'a\303'; read; printf '\244'; wc -c", interactive=True)
        text = ""
        async with await asyncio.start_server(relay, "127.0.0.1", 0) as proxy:
            client = AsyncClient([f"http://127.0.0.1:{proxy.sockets[0].getsockname()[1]}", cluster.urls[1]], timeout_s=120)
            async with await client.attach(job.id) as program:
                async for event in program:
                    if isinstance(event, Output):
                        text += event.text
                        while writers:
                            writers.pop().close()
                    elif isinstance(event, Reconnected):
                        await program.write("\n" + "x" * 200_000)
                        await program.close_stdin()
        assert isinstance(event, Job) and text == event.stdout == "aä200000\n"

    asyncio.run(main())


def test_attachment_names_what_is_wrong(client: Client) -> None:
    waiting = client.submit("bash", "true", interactive=True, requires=["gpu"])
    with pytest.raises(RequestError, match="without .interactive"):
        client.attach(client.submit("bash", "true").id)
    with pytest.raises(RequestError, match="401"):
        Client(token="wrong").attach(waiting.id)
    with pytest.raises(ClusterError, match="within 0.2 s"):
        list(Client(timeout_s=0.2).attach(waiting.id))
    with client.attach(waiting.id) as program, pytest.raises(JobError, match="cancelled"):
        client.cancel(waiting.id)
        list(program)


def test_learner_sees_exact_numbers_and_invalid_input(admin: Client) -> None:
    site = Client(token=admin.create_token(name="teaching", role="submit").token)
    site.put_problem(
        "next",
        function="f",
        tests=[{"arguments": [2**70], "returns": 2**70 + 1, "hidden": True}],
        feedback="first_failure",
        limits={"cpu_ms": 20_000, "wall_ms": 60_000},
        solution={"language": "python", "source": "def f(n):\n assert n, 'invalid input: n is 0'\n return n + 1"},
        keep_solution=True,
    )
    [case] = site.run("python", "def f(n): return n", problem="next").tests
    assert (case.revealed, case.returned, case.expected) == (True, str(2**70), str(2**70 + 1))
    [case] = site.run("python", "def f(n): return n", problem="next", custom_tests=[{"arguments": [0]}]).tests
    assert case.message == "invalid input: n is 0"
