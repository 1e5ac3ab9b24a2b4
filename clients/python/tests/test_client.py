import asyncio
import hashlib
import multiprocessing
from collections.abc import Iterator
from pathlib import Path

import pytest
from servers import eventually

from quorun import AsyncClient, CaseEnded, Client, Job, Output, RequestError, Signature, Submission


def test_failed_program_is_a_result(client: Client) -> None:
    job = client.run("bash", r"cat; printf '\377' >&2; echo 1 > a; exit 3", stdin="ä", outputs=["a"])
    assert (job.ok, job.verdict, job.exit_code, job.stdout) == (False, "runtime_error", 3, "ä")
    assert (job.stderr_base64, job.files[0].content) == ("/w==", "1\n")


def test_own_key_joins_the_first_job(client: Client) -> None:
    assert client.submit("bash", "true", idempotency_key="mine").id == client.run("bash", "true", idempotency_key="mine").id


def test_files_and_problems(client: Client, tmp_path: Path) -> None:
    content = bytes(range(256)) * 5000
    (tmp_path / "input").write_bytes(content)
    sha256 = client.upload(tmp_path / "input")
    assert sha256 == client.upload(content) == hashlib.sha256(content).hexdigest()
    assert client.download(sha256) == content
    client.put_problem("count", tests=[{"stdin_sha256": sha256, "expected": "1280000"}, {"expected": "1"}])
    assert client.problem("count").tests == 2
    events = client.stream(client.submit("bash", "wc -c", problem="count").id)
    assert [event.score for event in events if isinstance(event, CaseEnded | Job)] == [1, 0, 0.5]
    client.delete_problem("count")
    client.delete_file(sha256)
    with pytest.raises(RequestError, match="404"):
        client.download(sha256)


def test_many_files_travel_together(client: Client) -> None:
    contents = [b"%d" % n for n in range(1001)] + [bytes(5 << 20), b""]
    assert client.upload_many(contents) == [hashlib.sha256(content).hexdigest() for content in contents]
    assert client.download(hashlib.sha256(b"7").hexdigest()) == b"7"
    assert client.upload_many([b"", Path(__file__)])[1] == client.upload(Path(__file__))
    files = {f"{'ä' * 60}/{n}": bytes([n]) * n for n in range(200)}
    with client.session() as session:
        session.write_files(files, "tree", mode="755")
        assert session.command("test -x tree/*/7 && ln -s 7 tree/link").run == 2
        assert session.read_files("tree") == files
        with pytest.raises(RequestError, match="absolute"):
            session.write_files({"../above": ""})
        for name in "a\0b", "a/":
            with pytest.raises(ValueError, match="not the path of a file"):
                session.write_files({name: ""})


def test_signature_gives_starters_and_custom_runs(client: Client) -> None:
    signature: Signature = {"name": "square", "parameters": [{"name": "n", "type": "int"}], "returns": "int"}
    source = "class Solution:\n  def square(self, n): return n * n"
    solution = {"language": "python", "source": source}
    client.put_problem("square", signature=signature, tests=[{"arguments": [2]}], solution=solution, keep_solution=True, fill_expected=True)
    assert client.problem("square").starters["python"] == client.starters(signature).starters["python"]
    [case] = client.run("python", source.replace("*", "+"), problem="square", custom_tests=[{"arguments": [3]}]).tests
    assert (case.arguments[0].name, case.arguments[0].value, case.returned, case.expected) == ("n", "3", "6", "9")


def test_stream_carries_long_and_binary_output(client: Client) -> None:
    *events, job = client.stream(client.submit("bash", r"seq 50000; printf '\377'").id)
    assert isinstance(job, Job) and job.stdout.endswith("50000\n\ufffd")
    assert "".join(event.text for event in events if isinstance(event, Output)) == job.stdout


def test_batch_reads_no_further_than_its_concurrency(client: Client, gate: Path) -> None:
    order: list[int] = []

    def submissions() -> Iterator[Submission]:
        yield {"language": "bash", "source": f"while [ -e {gate} ]; do sleep 0.1; done", "limits": {"wall_ms": 60000}}
        for n in range(3):
            assert len(order) == n
            yield {"language": "bash", "source": "cat", "stdin_sha256": client.upload(b"x")}
        gate.unlink()

    for index, job in client.as_completed(submissions(), concurrency=2):
        assert job.ok
        order.append(index)
    assert order == [1, 2, 3, 0]


def test_session(client: Client) -> None:
    with client.session(limits={"wall_ms": 60000}) as session:
        session.write("a b/c?#%.txt", "ä")
        first = session.run("x = 1")
        error = session.run("x = 2; 1 / 0").error
        assert error and error.name == "ZeroDivisionError"
        with session.fork() as fork:
            session.rewind(first.run)
            assert (session.run("x").text, fork.run("x").text) == ("1", "2")
        assert [session.read(file.path).decode() for file in session.files()] == [session.command("cat a*/*").stdout] == ["ä"]
    with pytest.raises(RequestError, match="404"):
        session.files()


def test_session_has_paths_and_processes(client: Client) -> None:
    with client.session() as session:
        session.write("/home/user/a b", "echo up; exec sleep 600", mode="750")
        assert [(entry.path, entry.mode) for entry in session.entries()] == [("/home/user/a b", "750")]
        assert "/home" in [entry.path for entry in session.entries("/")]
        server = session.command("'./a b'", background=True)
        eventually(lambda: ("sleep 600", server.run) in [(process.command, process.run) for process in session.processes()])
        assert server.pid and session.info().state == "live"
        session.kill(server.pid, "TERM")
        assert (client.wait(server.id).signal, session.output(server.run)) == (15, b"up\n")
        session.remove("a b")
        assert [(path.change, path.path) for path in session.diff(0, 1) + session.diff()] == [("added", "a b"), ("removed", "a b")]
        assert session.update(ttl_s=777).ttl_s == 777


def test_run_outlasts_its_request_and_waits_for_its_turn(
    gate: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("quorun._client.WAIT_S", 0.1)
    caplog.set_level("INFO", "quorun")

    async def main() -> None:
        async with await AsyncClient().session(language="bash", limits={"wall_ms": 60000}) as session:
            runs = asyncio.gather(*(session.run(f"while [ -e {gate} ]; do sleep 0.1; done; echo {n}") for n in (1, 2)))
            await asyncio.to_thread(eventually, lambda: "HTTP 409" in caplog.text)
            gate.unlink()
            assert [run.stdout for run in await runs] == ["1\n", "2\n"]

    asyncio.run(main())


def test_both_clients_work_in_any_event_loop(client: Client, capsys: pytest.CaptureFixture[str]) -> None:
    shared = AsyncClient()

    async def main() -> None:
        jobs = await shared.run_many([{"language": "bash", "source": f"echo {n}"} for n in range(9)], concurrency=4, progress=True)
        assert [int(job.stdout) for job in jobs] == list(range(9))
        assert client.wait(jobs[3].id).stdout == "3\n"

    asyncio.run(main())
    asyncio.run(main())
    assert "9/9" in capsys.readouterr().err


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_client_and_errors_cross_a_fork(client: Client) -> None:
    client.run("bash", "true")
    with multiprocessing.get_context("fork").Pool(1) as pool:
        assert pool.apply_async(client.run, ("bash", "echo 1")).get(60).stdout == "1\n"
        with pytest.raises(RequestError, match="did you mean python"):
            pool.apply_async(client.run, ("pyton", "1")).get(60)
