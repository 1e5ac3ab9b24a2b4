"""A client of the chart's Service, which remembers what the cluster has acknowledged."""

import http.client
import json
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from typing import Any

NODE_PORT = 30080
DEADLINE_S = 900
LOAD_PAUSE_S = 8


def wait(what: str, condition: Callable[[], Any]) -> Any:
    end = time.monotonic() + DEADLINE_S
    while not (result := condition()):
        assert time.monotonic() < end, f"timed out waiting until {what}"
        time.sleep(4)
    return result


class Client:
    def __init__(self, token: str, image: str | None) -> None:
        self.token = token
        self.image = image
        # Expected output by job, and the output of all acknowledged runs by session.
        self.jobs: dict[str, str] = {}
        self.sessions: dict[str, str] = {}
        self.retries: list[str] = []

    def ask(self, path: str, body: Any = None, method: str | None = None) -> Any:
        """Sends a request, and repeats it with its key after a broken connection or the status 503."""
        headers = {"Authorization": f"Bearer {self.token}", "Idempotency-Key": str(uuid.uuid4())}

        def attempt() -> bytes | None:
            try:
                with closing(http.client.HTTPConnection("127.0.0.1", NODE_PORT, timeout=120)) as connection:
                    connection.request(method or ("POST" if body else "GET"), path, body and json.dumps(body).encode(), headers)
                    answer = connection.getresponse()
                    content = answer.read()
            except (OSError, http.client.HTTPException) as error:
                self.retries.append(type(error).__name__)
                return None
            if answer.status == 503:
                self.retries.append(json.loads(content)["title"])
                return None
            assert answer.status < 300, f"{path}: {answer.status} {content!r}"
            return content or b"null"

        return json.loads(wait(f"{path} is answered", attempt))

    def nodes(self) -> dict[str, Any]:
        """Returns the nodes by the names of their pods."""
        return {node["peer"].split(".")[0]: node for node in self.ask("/v1/cluster")["nodes"]}

    def result(self, job: str) -> Any:
        return wait(f"job {job} ends", lambda: (found := self.ask(f"/v1/jobs/{job}?wait=30"))["state"] == "finished" and found)

    def submit(self, source: str = ":", **fields: Any) -> str:
        word = uuid.uuid4().hex
        request = {"language": "bash", "source": f"{source}; echo {word}", "limits": {"cpu_ms": 20000, "wall_ms": 60000}}
        job: str = self.ask("/v1/jobs", request | fields)["id"]
        self.jobs[job] = f"{word}\n"
        return job

    def open_session(self) -> str:
        session: str = self.ask("/v1/sessions", {"language": "bash", "image": self.image, "idle_s": 3600})["id"]
        self.sessions[session] = ""
        self.write(session)
        return session

    def run(self, session: str, command: str, **fields: Any) -> Any:
        return self.result(self.ask(f"/v1/sessions/{session}/runs?wait=0", {"command": command} | fields)["id"])

    def write(self, session: str) -> None:
        """Adds a file that is too large for the ledger, and checks that the session has exactly the earlier ones besides."""
        before = self.sessions[session]
        run = self.run(session, "shopt -s nullglob; all=(f*); head -c 12000 /dev/urandom > f$((1000 + ${#all[@]})); md5sum f*")
        assert run["verdict"] == "accepted" and run["stdout"].splitlines()[:-1] == before.splitlines(), (before, run)
        self.sessions[session] = run["stdout"]

    def node_of(self, session: str) -> Any:
        return self.ask(f"/v1/sessions/{session}").get("node")

    def verify(self) -> str:
        for job, expected in self.jobs.items():
            result = self.result(job)
            assert (result["verdict"], result["stdout"]) == ("accepted", expected), result
        for session in self.sessions:
            self.write(session)
        runs = sum(output.count("\n") for output in self.sessions.values())
        return f"kept so far: {len(self.jobs)} jobs, {runs} runs of sessions; retried: {self.retries or 'nothing'}"

    @contextmanager
    def load(self, session: str | None = None) -> Iterator[None]:
        """Keeps submitting jobs and writing in a session, by default the first."""
        stop = threading.Event()

        def repeat(action: Callable[[], Any], pause_s: int) -> None:
            while not stop.wait(pause_s):
                action()

        with ThreadPoolExecutor() as pool:
            tasks = [
                pool.submit(repeat, lambda: self.submit("sleep 6"), LOAD_PAUSE_S),
                pool.submit(repeat, lambda: self.write(session or next(iter(self.sessions))), 2 * LOAD_PAUSE_S),
            ]
            try:
                yield
            finally:
                stop.set()
            for task in tasks:
                task.result()
