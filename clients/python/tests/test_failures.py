import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from servers import Cluster, eventually, scripted

from quorun import Client, ClusterError, Job, JobError, Limits, Output, Replaced, RequestError, Submission


def test_batch_and_stream_survive_a_killed_node(cluster: Cluster, client: Client, gate: Path) -> None:
    hold = f"while [ -e {gate} ]; do sleep 0.1; done"
    limits: Limits = {"wall_ms": 60000, "cpu_ms": 20000}
    watched = client.submit("bash", f"echo before; {hold}; echo after", limits=limits).id
    eventually(lambda: client.job(watched).node)
    victim = client.job(watched).node
    assert victim
    events = Client([cluster.urls[victim - 1], cluster.urls[victim % 3]]).stream(watched)
    next(event for event in events if isinstance(event, Output))

    def accepted() -> int:
        return len(client.request("GET", "/v1/jobs?label=python")["jobs"])

    batch: list[Submission] = [
        {"language": "bash", "source": f"{hold}; echo {n}", "limits": limits, "labels": ["python"]} for n in range(30)
    ]
    with ThreadPoolExecutor() as pool:
        jobs = pool.submit(Client().run_many, batch, concurrency=9)
        eventually(lambda: accepted() == 9)  # each node holds three requests
        cluster.kill(victim)
        gate.unlink()
        assert [int(job.stdout) for job in jobs.result()] == list(range(30))
    assert accepted() == 30
    next(event for event in events if isinstance(event, Replaced))
    *rest, job = events
    assert isinstance(job, Job) and job.node != victim
    assert "".join(event.text for event in rest if isinstance(event, Output)) == "before\nafter\n"


def test_overload_is_waited_out_with_one_key() -> None:
    with scripted((429, {"Retry-After": "1"}), (200, {})) as (url, received):
        Client(url, retry_s=0).request("POST", "/v1/jobs", {})
    (first, key), (second, again) = received
    assert second - first >= 1 and key and key == again


def test_failed_node_is_avoided() -> None:
    with scripted((502, {})) as (bad, received), scripted((200, {})) as (good, _):
        client = Client([bad, good])
        for _n in range(4):
            client.request("POST", "/v1/jobs", {})
    assert len(received) == 1


def test_silent_node_is_left(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorun._transport.SILENCE_S", 0.2)
    with socket.create_server(("127.0.0.1", 0)) as silent, scripted((200, {})) as (good, received):
        Client([f"http://127.0.0.1:{silent.getsockname()[1]}", good], timeout_s=30).request("POST", "/v1/jobs", {})
    assert received


def test_only_a_repeated_removal_may_find_nothing() -> None:
    with scripted((503, {}), (404, {})) as (url, _):
        Client(url).delete_problem("sum")
        with pytest.raises(RequestError):
            Client(url).delete_problem("sum")


def test_retries_end() -> None:
    for status, timeout_s in (503, 3600), (429, 0.2):
        with scripted((status, {})) as (url, _), pytest.raises(ClusterError, match=f"{url}: HTTP {status}"):
            Client(url, retry_s=0.2, timeout_s=timeout_s).run("bash", "true")


def test_job_without_a_result_raises(client: Client) -> None:
    job = client.submit("bash", "true", requires=["gpu"])
    with pytest.raises(JobError, match="still queued.*gpu"):
        Client(timeout_s=0.2).wait(job.id)
    client.cancel(job.id)
    client.cancel(job.id)
    with pytest.raises(JobError, match="cancelled"):
        list(client.stream(job.id))


def test_mistakes_are_named(client: Client) -> None:
    with pytest.raises(RequestError, match="submission 1: HTTP 404") as caught:
        client.run_many([{"language": "bash", "source": "true"}, {"language": "pyton", "source": "1"}])
    assert (caught.value.type, caught.value.field) == ("unknown-language", "language")
    with pytest.raises(RequestError, match="401"):
        Client(token="wrong").run("bash", "true")
    with pytest.raises(ValueError, match="concurrency"):
        client.run_many([], concurrency=0)
    with pytest.raises(ValueError, match="not a valid name"):
        client.cancel("")
    with pytest.raises(ValueError, match="no node"):
        Client([])
    with pytest.raises(ValueError, match="not an address"):
        Client("no address")
