"""Transfers of files and unit tests, each in turns with the plainest way to do the same work."""

import os
import subprocess
import uuid
from collections.abc import Callable
from pathlib import Path

from .cluster import Cluster, running
from .context import Context, docker
from .data import Failure, Results
from .sessions import in_turns

JUNIT = "/usr/share/java/junit-platform-console-standalone.jar"
SOLUTION = "public class Calc { static int twice(int n) { return 2 * n; } }\n"
TESTS = 20
CASE_BYTES = 20_000
FILE_BYTES = 1000
ROUNDS = 3

# Quorun's way and the plain one.
Ways = tuple[Callable[[], object], Callable[[], object]]


class Features:
    def __init__(self, context: Context, cluster: Cluster) -> None:
        self.context = context
        self.cluster = cluster
        self.session = str(cluster.request("POST", "/v1/sessions", {})["id"])
        image = cluster.language("java")["image"]
        self.container = docker("run", "--rm", "--detach", "--network=none", f"--label={cluster.label}", image, "sleep", "3600")

    def command(self, *words: object) -> None:
        environment = self.context.environment() | {"QUORUN_URL": self.cluster.urls}
        result = subprocess.run(list(map(str, words)), env=environment, stdin=subprocess.DEVNULL, capture_output=True, check=False)
        if result.returncode != 0:
            raise Failure(f"{words} has failed: {result.stderr[-500:]!r}")

    def quorun(self, *words: object) -> None:
        self.command(self.context.binary, *words)

    def new_path(self) -> Path:
        return self.context.work / uuid.uuid4().hex

    def directories(self, names: list[str], size: int) -> list[Path]:
        """Returns a directory for each turn. Their files differ, because the cluster stores equal ones once."""
        directories = [self.new_path() for _ in range(1 + ROUNDS)]
        for directory in directories:
            directory.mkdir()
            for name in names:
                (directory / name).write_text(os.urandom(size // 2).hex("\n", 40) + "\n")
        os.sync()
        return directories

    def push(self, cases: int) -> Ways:
        directories = self.directories([f"{case}.{kind}" for case in range(cases) for kind in ("in", "ans")], CASE_BYTES)
        original = directories[0]

        def copy() -> None:
            self.command("cp", "-r", original, self.new_path())
            self.command("sync", "-f", original)

        return lambda: self.quorun("problem", "push", directories.pop(), "--time-limit=1"), copy

    def copy_in(self, count: int, size: int) -> Ways:
        directories = self.directories([f"{number}.txt" for number in range(count)], size)
        original = directories[0]
        return (
            lambda: self.quorun("session", "cp", directories.pop(), f"{self.session}:{uuid.uuid4()}"),
            lambda: docker("cp", str(original), f"{self.container}:/tmp/{uuid.uuid4()}"),
        )

    def copy_out(self, count: int) -> Ways:
        directory = self.directories([f"{number}.txt" for number in range(count)], FILE_BYTES)[0]
        self.quorun("session", "cp", directory, f"{self.session}:out")
        docker("cp", str(directory), f"{self.container}:/tmp/out")
        return (
            lambda: self.quorun("session", "cp", f"{self.session}:out", self.new_path()),
            lambda: docker("cp", f"{self.container}:/tmp/out", str(self.new_path())),
        )

    def junit(self, solution: str = SOLUTION, *, has_hidden: bool = False) -> Ways:
        methods = "".join(f"@Test void t{n}() {{ Assertions.assertEquals({2 * n}, Calc.twice({n})); }}\n" for n in range(TESTS))
        names = ["CalcTest", "MoreTest"] if has_hidden else ["CalcTest"]
        files = [{"name": f"{name}.java", "content": f"import org.junit.jupiter.api.*;\nclass {name} {{\n{methods}}}\n"} for name in names]
        compiles = solution == SOLUTION

        def judge() -> None:
            job = {
                "language": "java",
                "files": [{"name": "Calc.java", "content": f"{solution}// {uuid.uuid4()}\n"}],
                "unit_tests": {"files": files[:1], "hidden_files": files[1:]},
            }
            result = self.cluster.request("POST", "/v1/jobs?wait=100", job)
            if result["verdict"] != ("accepted" if compiles else "compile_error"):
                raise Failure(f"the unit tests have ended with {result['verdict']}")

        write = 'cd "$(mktemp -d)" && while [ $# -gt 0 ]; do echo "$2" > "$1"; shift 2; done'
        javac = f"javac -cp {JUNIT} *.java"
        run = f"{javac} && java -jar {JUNIT} execute -cp . --scan-classpath --fail-if-no-tests" if compiles else f"! {javac}"
        sources = ["Calc.java", solution, *(word for file in files for word in file.values())]
        return judge, lambda: docker("exec", self.container, "sh", "-c", f"{write} && {run}", "sh", *sources)


def features(context: Context) -> Results:
    cases = context.size(500, trial=5)
    count = context.size(2000, trial=20)
    megabytes = context.size(100, trial=1)
    with running(context, "docker") as cluster:
        all_features = Features(context, cluster)
        makers: dict[str, Callable[[], Ways]] = {
            f"`problem push` of {cases} cases of 40 KB": lambda: all_features.push(cases),
            f"`session cp` of {count:,} files, in": lambda: all_features.copy_in(count, FILE_BYTES),
            "… out": lambda: all_features.copy_out(count),
            f"`session cp` of {megabytes} MB, in": lambda: all_features.copy_in(1, megabytes * 10**6),
            f"a new solution with {TESTS} tests in JUnit": all_features.junit,
            "… and as many hidden ones": lambda: all_features.junit(has_hidden=True),
            "… with a syntax error": lambda: all_features.junit(SOLUTION.replace(";", ""), has_hidden=True),
        }
        rows = {}
        for name, make in makers.items():
            ours, plain = make()
            rows[name] = in_turns({"quorun": ours, "plain": plain}, rounds=ROUNDS, each=1)
    return {"rows": rows, "count": ROUNDS}
