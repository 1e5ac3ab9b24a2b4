#!/usr/bin/env python3
"""Validates the chart against the schemas of Kubernetes, and runs its pods as processes on loopback.

Usage: check.py QUORUN HTTP_PORT PEER_PORT PROMETHEUS_PORT
Each pod gets a loopback address in place of its name, and directories in place of its volumes. helm and prometheus are on the PATH.
"""

import base64
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import kubernetes_validate
import yaml

HERE = Path(__file__).resolve().parent
PATIENCE_S = 60
KUBERNETES_VERSIONS = ("1.29", "1.37")
# Their schemas are not part of Kubernetes.
CUSTOM_KINDS = ("ScaledObject", "PodMonitor")
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))

Values = dict[str, Any]
# Rendered objects by KIND/NAME.
Objects = dict[str, Any]

RUNNING: Values = {
    "settings": {"executor": "process", "election-ms": 1000, "node-timeout-ms": 5000, "max-queue": 1000000, "log-json": False},
    "tokens": [{"name": "judge", "role": "submit", "sha256": "a" * 64, "max_jobs": 500, "end_user_limits": {"max_jobs": 2}}],
    "executors": {"settings": {"label": "executor", "slots": 1}},
    "autoscaling": {"kind": "keda", "prometheus": "http://prometheus:9090"},
    "podMonitor": {"enabled": True},
}
ALTERNATIVES: Values = {
    "image": {"registry": "registry.example", "pullSecret": "registry"},
    "existingSecret": "own",
    "envFrom": [{"secretRef": {"name": "storage"}}],
    "settings": {"runtime": "runsc"},
    "voters": {"replicas": 5, "storageClass": "fast", "antiAffinity": "preferred", "rejoin": True, "serviceAccountName": "storage"},
    "engine": {"hostSocket": "/run/user/1000/docker.sock"},
    "autoscaling": {"kind": "hpa"},
    "networkPolicy": {"clients": [{"podSelector": {}}], "egress": []},
}
NATIVE: Values = yaml.safe_load((HERE / "quorun/values-native.yaml").read_text())
NATIVE["image"] = ALTERNATIVES["image"]
NATIVE["settings"] |= {"election-ms": 1000, "node-timeout-ms": 5000}
NATIVE["executors"] |= RUNNING["executors"]
NATIVE_RECIPE = (HERE.parents[1] / "node/native.Dockerfile").read_text()
# A word of the error message, and the values that cause it.
INVALID: dict[str, Values] = {
    "image.registry": {"image": {}},
    "replicas": {"voters": {"replicas": 4}},
    "executers": {"executers": {}},
    "peers": {"settings": {"peers": "1=host:7000"}},
    "autoscaling.prometheus": {"autoscaling": {"kind": "keda"}},
    "existingSecret": {"existingSecret": "own", "tokens": RUNNING["tokens"]},
}


def helm(values: Values, release: str = "quorun") -> subprocess.CompletedProcess[str]:
    command = ["helm", "template", release, str(HERE / "quorun"), "-n", "test", "--kube-version", KUBERNETES_VERSIONS[0], "-f", "-"]
    text = json.dumps({"image": {"registry": "registry.example"}} | values)
    return subprocess.run(command, input=text, text=True, capture_output=True, check=False)


def render(values: Values, release: str = "quorun") -> Objects:
    result = helm(values, release)
    assert result.returncode == 0, result.stderr
    return {f"{item['kind']}/{item['metadata']['name']}": item for item in yaml.safe_load_all(result.stdout) if item}


def validate() -> None:
    for values in ({}, RUNNING, ALTERNATIVES, NATIVE):
        for item in render(values).values():
            if item["kind"] not in CUSTOM_KINDS:
                for version in KUBERNETES_VERSIONS:
                    kubernetes_validate.validate(item, version, strict=True)
    small = yaml.safe_load((HERE / "quorun/values-small.yaml").read_text())
    assert "Service/quorun-1-a" in render(small, "1.a"), "the name of a Service must begin with a letter and have no dot"
    for word, values in INVALID.items():
        result = helm(values)
        assert result.returncode != 0 and word in result.stderr, f"{values} is not rejected: {result.stderr}"


def pod_spec(objects: Objects, role: str) -> Any:
    return objects[f"StatefulSet/quorun-{role}"]["spec"]["template"]["spec"]


def assert_restricted(pod: Values) -> None:
    """Checks the rules of the Pod Security Standard "restricted" that concern the fields of this chart."""
    assert not pod.keys() & {"hostNetwork", "hostPID", "hostIPC"}, pod
    assert all(volume.keys() <= {"name", "secret", "emptyDir"} for volume in pod["volumes"]), pod["volumes"]
    for container in pod["containers"] + pod.get("initContainers", []):
        context = pod["securityContext"] | container["securityContext"]
        assert context["runAsNonRoot"] and context["runAsUser"] != 0, context
        assert not context.get("privileged") and not context["allowPrivilegeEscalation"], context
        assert context["capabilities"] == {"drop": ["ALL"]} and context["seccompProfile"] == {"type": "RuntimeDefault"}, context


def validate_native() -> None:
    objects = render(NATIVE)
    for role in ("voter", "executor"):
        pod = pod_spec(objects, role)
        assert_restricted(pod)
        assert "USER {runAsUser}:{fsGroup}\n".format_map(pod["securityContext"]) in NATIVE_RECIPE, "the image has another user"
        (container,) = pod["containers"]
        assert container["image"].startswith("registry.example/native:"), container["image"]
        assert {mount["name"] for mount in container["volumeMounts"]} == {"data"} | {volume["name"] for volume in pod["volumes"]}

    mixed = render({"voters": {"settings": {"executor": "native"}}})
    assert_restricted(pod_spec(mixed, "voter"))
    assert pod_spec(mixed, "executor") == pod_spec(render({}), "executor"), "native voters change the executors"


def wait(what: str, condition: Callable[[], Any]) -> Any:
    end = time.monotonic() + PATIENCE_S
    while time.monotonic() < end:
        with suppress(OSError):
            if result := condition():
                return result
        time.sleep(0.1)
    raise TimeoutError(f"waited in vain until {what}")


class Release:
    """The rendered chart, with this host in the role of the kubelet."""

    def __init__(self, values: Values, program: Path, ports: list[str], directory: Path, cleanup: ExitStack) -> None:
        self.objects = render(values)
        self.http_port, self.peer_port, self.prometheus_port = ports
        self.directory = directory
        self.cleanup = cleanup
        (directory / "quorun").symlink_to(program)
        for key, value in self.objects["Secret/quorun"]["data"].items():
            (directory / key).write_bytes(base64.b64decode(value))

    def spawn(self, name: str, command: list[str], env: dict[str, str]) -> subprocess.Popen[bytes]:
        with (self.directory / f"{name}.log").open("a") as log:
            process = subprocess.Popen(command, env=env | {"PATH": f"{self.directory}:{os.environ['PATH']}"}, stdout=log, stderr=log)
        self.cleanup.enter_context(process)
        self.cleanup.callback(process.kill)
        return process


class Pod:
    def __init__(self, release: Release, role: str, index: int) -> None:
        self.release = release
        self.name = f"quorun-{role}-{index}"
        self.address = self.localize("127.0.0.1:8080")
        self.container = pod_spec(release.objects, role)["containers"][0]
        fields = {"metadata.name": self.name, "metadata.labels['apps.kubernetes.io/pod-index']": str(index)}
        self.env = {"TMPDIR": str(release.directory)}
        if "/native:" in self.container["image"]:
            self.env |= {name: self.localize(value) for name, value in re.findall(r"(QUORUN_\w+)=(\S+)", NATIVE_RECIPE)}
        for variable in self.container["env"]:
            match variable.get("valueFrom"):
                case {"fieldRef": {"fieldPath": path}}:
                    value = fields[path]
                case {"configMapKeyRef": {"name": name, "key": key}}:
                    value = release.objects[f"ConfigMap/{name}"]["data"][key]
                case _:
                    value = re.sub(r"\$\((\w+)\)", lambda found: self.env[found[1]], variable["value"])
            self.env[variable["name"]] = self.localize(value)
        # The command of an executor removes this directory.
        assert Path(self.env["QUORUN_DATA"]).is_relative_to(release.directory)
        self.process = self.execute(self.container["command"])

    def localize(self, text: str) -> str:
        for pattern, replacement in {
            r"0\.0\.0\.0|127\.0\.0\.1": f"{self.name}.quorun-nodes.test.svc",
            r"quorun-voter-(\d)\.quorun-nodes\.test\.svc": r"127.0.10.\1",
            r"quorun-executor-(\d)\.quorun-nodes\.test\.svc": r"127.0.11.\1",
            r"quorun\.test\.svc": "127.0.10.1",
            r":8080\b": f":{self.release.http_port}",
            r":7000\b": f":{self.release.peer_port}",
            r"^/data": str(self.release.directory / self.name),
            r"^/etc/quorun": str(self.release.directory),
        }.items():
            text = re.sub(pattern, replacement, text)
        return text

    def execute(self, command: list[str]) -> subprocess.Popen[bytes]:
        return self.release.spawn(self.name, [self.localize(word) for word in command], self.env)

    def pre_stop(self) -> subprocess.Popen[bytes]:
        return self.execute(self.container["lifecycle"]["preStop"]["exec"]["command"])

    def ask(self, path: str, body: Values | None = None) -> Any:
        headers = {"Authorization": f"Bearer {Path(self.env['QUORUN_TOKEN_FILE']).read_text()}"}
        request = urllib.request.Request(f"http://{self.address}{path}", json.dumps(body).encode() if body else None, headers)
        with DIRECT.open(request, timeout=PATIENCE_S) as answer:
            return json.load(answer) if answer.headers.get_content_subtype() == "json" else answer.read()

    def status_without_token(self) -> int:
        """Asks as a web page does whose name leads to the pod."""
        headers = {"Host": "page.example", "Origin": "http://page.example"}
        try:
            with DIRECT.open(urllib.request.Request(f"http://{self.address}/v1/cluster", headers=headers), timeout=PATIENCE_S) as answer:
                return int(answer.status)
        except urllib.error.HTTPError as error:
            return error.code

    def wait_until_ready(self) -> None:
        paths = [self.container[f"{probe}Probe"]["httpGet"]["path"] for probe in ("startup", "liveness", "readiness")]
        wait(f"{self.name} is ready", lambda: all(self.ask(path) for path in paths))


def autoscaling_queries(release: Release) -> list[str]:
    """Returns the queries of KEDA, which have to equal those that the adapter makes for the HPA."""
    rules = yaml.safe_load((HERE / "prometheus-adapter.yaml").read_text())["rules"]["external"]
    templates = {rule["name"]["as"]: rule["metricsQuery"] for rule in rules}
    queries = []
    for source in render(ALTERNATIVES)["HorizontalPodAutoscaler/quorun-executor"]["spec"]["metrics"]:
        metric = source["external"]["metric"]
        labels = f'namespace="test",job="{metric["selector"]["matchLabels"]["job"]}"'
        queries.append(templates[metric["name"]].replace("<<.LabelMatchers>>", labels))
    triggers = release.objects["ScaledObject/quorun-executor"]["spec"]["triggers"]
    assert queries == [trigger["metadata"]["query"] for trigger in triggers], (queries, triggers)
    return queries


def start_prometheus(release: Release, pods: list[Pod]) -> Callable[[str], list[float]]:
    """Scrapes the pods as the PodMonitor says. Returns a function that evaluates a query."""
    endpoint = release.objects["PodMonitor/quorun"]["spec"]["podMetricsEndpoints"][0]
    scrape = {
        "job_name": endpoint["relabelings"][0]["replacement"],
        "scrape_interval": "1s",
        "authorization": {"credentials_file": endpoint["authorization"]["credentials"]["key"]},
        "static_configs": [{"targets": [pod.address for pod in pods], "labels": {"namespace": "test"}}],
    }
    config = release.directory / "prometheus.yaml"
    config.write_text(json.dumps({"scrape_configs": [scrape]}))
    address = f"127.0.0.1:{release.prometheus_port}"
    options = [f"--config.file={config}", f"--storage.tsdb.path={release.directory / 'series'}", f"--web.listen-address={address}"]
    release.spawn("prometheus", ["prometheus", *options], {})

    def evaluate(query: str) -> list[float]:
        with DIRECT.open(f"http://{address}/api/v1/query?query={urllib.parse.quote(query)}", timeout=PATIENCE_S) as answer:
            return [float(series["value"][1]) for series in json.load(answer)["data"]["result"]]

    return evaluate


def scale(release: Release) -> None:
    """Fills the queue, removes an executor while it runs a job, and lets it come back."""
    pods = [Pod(release, "voter", index) for index in (1, 2, 3)]
    # The Service leads only to voters that are ready.
    pods[0].wait_until_ready()
    pods.append(Pod(release, "executor", 1))
    voter, executor = pods[0], pods[-1]
    evaluate = start_prometheus(release, pods)
    unfinished_jobs, queue_wait = autoscaling_queries(release)
    for pod in pods:
        pod.wait_until_ready()
        assert pod.execute(["quorun", "serve", "--check"]).wait(PATIENCE_S) == 0, f"{pod.name} has a wrong setting"
        assert pod.status_without_token() == 401, f"{pod.name} wants no token"
    version = wait("the version is known", lambda: voter.ask("/v1/cluster")["nodes"][0]["version"])
    assert voter.container["image"].endswith(f":{version}"), f"the appVersion of the chart is not {version}"
    wait("the metrics are 0", lambda: evaluate(unfinished_jobs) == evaluate(queue_wait) == [0])

    gate = release.directory / "gate"
    source = f"until [ -e {gate} ]; do sleep 0.2; done"
    job = {"language": "bash", "source": source, "requires": ["executor"], "limits": {"wall_ms": 60000}}
    first, *_ = [f"/v1/jobs/{executor.ask('/v1/jobs', job)['id']}" for _ in range(5)]
    wait("the first job runs", lambda: voter.ask(first)["state"] == "running")
    wait("the metrics show the queue", lambda: evaluate(unfinished_jobs) == [5] and sum(evaluate(queue_wait)) > 10)

    executor.pre_stop()
    wait("the executor drains", lambda: voter.ask("/v1/cluster")["nodes"][-1]["draining"])
    gate.touch()
    executor.process.wait(PATIENCE_S)
    wait("the executor has left", lambda: len(voter.ask("/v1/cluster")["nodes"]) == 3)
    assert voter.ask(first)["state"] == "finished", "the executor has left before the end of its job"

    Pod(release, "executor", 1).wait_until_ready()
    wait("the queue is empty again", lambda: evaluate(unfinished_jobs) == evaluate(queue_wait) == [0])


def run_native(release: Release) -> None:
    """Runs a job on a native executor, which has to join despite the defaults of its image."""
    voters = [Pod(release, "voter", index) for index in (1, 2, 3)]
    for voter in voters:
        voter.wait_until_ready()
    Pod(release, "executor", 1).wait_until_ready()

    request = {"language": "bash", "source": "echo $((6 * 7))", "requires": ["executor"], "limits": {"wall_ms": 60000}}
    job = voters[0].ask("/v1/jobs?wait=50", request)
    assert job.get("stdout") == "42\n", job


def restore(release: Release) -> None:
    """Restores a backup into empty volumes, with the manual's command."""
    manual = (HERE.parents[1] / "docs/operating/kubernetes.md").read_text()
    (command,) = re.findall(r"sh -c '(.*quorun restore.*)'", manual)
    backup = release.directory / "quorun.backup"

    def start(is_restored: bool) -> list[Pod]:
        name = "StatefulSet/quorun-voter"
        release.objects[name] = render(RUNNING | {"voters": {"restore": is_restored}})[name]
        voters = [Pod(release, "voter", index) for index in (1, 2, 3)]
        for voter in voters if is_restored else []:
            assert voter.execute(["sh", "-c", f"exec < {backup}; {command}"]).wait(PATIENCE_S) == 0, f"{voter.name} is not restored"
        for voter in voters:
            voter.wait_until_ready()
        return voters

    old = start(is_restored=False)
    job = old[0].ask("/v1/jobs?wait=50", {"language": "bash", "source": "echo kept", "limits": {"wall_ms": 60000}})
    assert old[0].execute(["quorun", "cluster", "backup", str(backup), f"--url=http://{old[0].address}"]).wait(PATIENCE_S) == 0
    for voter in old:
        voter.process.kill()
        voter.process.wait()
        shutil.rmtree(voter.env["QUORUN_DATA"])

    for voter in start(is_restored=True):
        assert voter.ask(f"/v1/jobs/{job['id']}")["stdout"] == "kept\n", f"{voter.name} lacks the job"


def main() -> None:
    if len(sys.argv) != 5:
        sys.exit(__doc__)
    validate()
    validate_native()
    for values, scenario in ((RUNNING, scale), (NATIVE, run_native), (RUNNING, restore)):
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory, ExitStack() as cleanup:
            try:
                scenario(Release(values, Path(sys.argv[1]).resolve(), sys.argv[2:], Path(directory), cleanup))
            except Exception:
                for log in sorted(Path(directory).glob("*.log")):
                    print(log.stem, *log.read_text().splitlines()[-6:], sep="\n  ", file=sys.stderr)
                raise
    print("the chart is valid, its pods form a cluster and restore a backup, the autoscalers see the queue,")
    print("a scale-in drains first, and native pods run jobs")


if __name__ == "__main__":
    main()
