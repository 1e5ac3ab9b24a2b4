#!/usr/bin/env python3
"""Installs the chart on a real kubelet with the commands of docs/operating/kubernetes.md, and disturbs it under load.

Run it as root on a disposable machine with systemd, cgroup version 2, 2 cores and 6 GiB. It leaves Kubernetes running.

On the PATH:  quorun docker helm kubectl etcd kube-apiserver kube-controller-manager kube-scheduler openssl busybox
On the machine:  kubelet kube-proxy coredns containerd docker-registry iptables, and CNI plugins in /usr/lib/cni

With --machine, only the programs of the second line run there, which spares an emulated machine the control plane. The
machine's loopback port 6443 must then lead here, and 10250 and 30080 from here to the machine.
"""

import argparse
import base64
import json
import os
import re
import shlex
import shutil
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Any

import images
from client import DEADLINE_S, Client, wait

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
MACHINE_FOLDER = "/var/lib/test-kubernetes"
UPGRADE = "helm upgrade quorun deploy/helm/quorun -n quorun --reset-then-reuse-values"
VOTERS = [f"quorun-voter-{number}" for number in (1, 2, 3)]


def sh(script: str, stdin: str = "") -> str:
    """Returns the output of a script, and ends what it has left in the background."""
    command = ["timeout", "1900", "bash", "-euo", "pipefail", "-c", f"trap 'jobs -p | xargs -r kill' EXIT\n{script}"]
    done = subprocess.run(command, input=stdin, text=True, capture_output=True, check=False)
    assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}"
    return done.stdout.strip()


def on_machine(script: str) -> str:
    return sh(f"$MACHINE {shlex.quote(script)}")


def guide(heading: str) -> list[str]:
    """Returns the blocks of commands in a section of the guide."""
    section = (ROOT / "docs/operating/kubernetes.md").read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall(r"```sh\n(.*?)```", section, re.DOTALL)


def get(name: str) -> Any:
    return json.loads(sh(f"kubectl -n quorun get {name} -o json"))


def pod_of(client: Client, node: int) -> str:
    return next(name for name, shown in client.nodes().items() if shown["id"] == node)


def containers(pod: str) -> dict[str, Any]:
    status = get(f"pod/{pod}")["status"]
    return {container["name"]: container for container in status.get("initContainerStatuses", []) + status["containerStatuses"]}


def control_group(pod: str, container: str) -> str:
    """Returns the directory of a container's control group, which is below that of its pod."""
    identifier = containers(pod)[container]["containerID"].split("/")[-1]
    return on_machine(f"ls -d /sys/fs/cgroup/kubepods.slice/*/*/*{identifier}.scope")


def wait_until_ready(pod: str) -> None:
    sh(f"kubectl -n quorun wait --for=condition=Ready pod/{pod} --timeout={DEADLINE_S}s")


def start_kubernetes() -> None:
    with open("control-plane.log", "w") as log:
        process = subprocess.Popen([HERE / "control-plane.sh"], stdout=log, stderr=log, start_new_session=True)
    Path("control-plane.pid").write_text(str(process.pid))
    wait("the control plane runs", lambda: sh("test -e kubeconfig && kubectl get serviceaccount default -o name || true"))
    setup = f"mkdir -p {MACHINE_FOLDER} && cd {MACHINE_FOLDER} && tar -x && ./machine.sh"
    sh(f"tar -c kubeconfig registry -C {shlex.quote(str(HERE))} machine.sh | $MACHINE '{setup}'")
    # The kubelet gives a local volume to the pod's group, as it does a cloud's disk. A hostPath would stay root's.
    affinity = {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}}
    for number in range(6):
        path = f"{MACHINE_FOLDER}/volume-{number}"
        on_machine(f"mkdir {path}")
        spec = {"capacity": {"storage": "2Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": path}, "nodeAffinity": affinity}
        volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"volume-{number}"}, "spec": spec}
        sh("kubectl create -f -", json.dumps(volume))
    wait("the kubelet is ready", lambda: " Ready " in sh("kubectl get nodes"))


def install(is_native: bool) -> None:
    Path("deploy").symlink_to(ROOT / "deploy")
    shutil.copy(HERE / "my-values.yaml", ".")
    namespace, secret, release = guide("Install")
    if is_native:
        namespace, release = guide("Without privileges")
    sh(namespace + secret + "kubectl -n quorun create serviceaccount storage\n" + release)


def versions(is_native: bool) -> str:
    node = get("node/localhost")["status"]["nodeInfo"]
    found = [node["osImage"], f"Linux {node['kernelVersion']}", f"Kubernetes {node['kubeletVersion']}", node["containerRuntimeVersion"]]
    found += [sh("quorun --version"), "Helm " + sh("helm version --short"), on_machine("coredns --version").split()[0]]
    if is_native:
        return ", ".join(found)
    parts = "{{range .Server.Components}}{{.Name}} {{.Version}} {{end}}"
    return ", ".join(found) + "\nin the pods: " + sh(f"kubectl -n quorun exec {VOTERS[0]} -c sandbox-image -- docker version -f '{parts}'")


def first_job(client: Client) -> None:
    """The installed release runs jobs and sessions, under a named service account"""
    assert sh(*guide("Run a job")).endswith("\n42")
    assert get(f"pod/{VOTERS[0]}")["spec"]["serviceAccountName"] == "storage"
    client.submit()
    client.open_session()


def restricted(client: Client) -> None:
    """The namespace refuses an ordinary pod, the node has no privileges, and its programs reach neither its secrets nor its data"""
    assert 'violates PodSecurity "restricted' in sh("! kubectl -n quorun run plain --image=none --dry-run=server 2>&1")
    status = on_machine(f"cat /proc/$(head -n 1 {control_group(VOTERS[0], 'node')}/cgroup.procs)/status").splitlines()
    assert {"Uid:" + "\t10001" * 4, "CapBnd:\t" + "0" * 16, "NoNewPrivs:\t1", "Seccomp:\t2"} <= set(status), status
    for command in ("cat /etc/quorun/admin-token", "ls /data/node"):
        sh(f"kubectl -n quorun exec {VOTERS[0]} -- {command}")
        job = client.result(client.ask("/v1/jobs", {"language": "bash", "source": command})["id"])
        assert job["stdout"] == "" and "No such file or directory" in job["stderr"], job


def killed_pod(client: Client) -> None:
    """The leader's pod is killed with a running job and a live session: the job is repeated, and the pod returns"""
    leader = client.ask("/v1/cluster")["leader"]
    pod = pod_of(client, leader)
    wait("the leader has a session", lambda: leader in map(client.node_of, client.sessions) or not client.open_session())
    session = next(session for session in client.sessions if client.node_of(session) == leader)
    files = client.sessions[session]
    group = control_group(pod, "node")
    restarts = containers(pod)["node"]["restartCount"]
    jobs: list[str] = []

    def job_on_leader() -> str | None:
        shown = [client.ask(f"/v1/jobs/{job}") for job in jobs]
        if all(job["state"] == "finished" for job in shown):
            jobs[:] = [client.submit("sleep 20") for _ in VOTERS]
        return next((job["id"] for job in shown if job["state"] == "running" and job["node"] == leader), None)

    with client.load(session):
        wait("the load has written", lambda: client.sessions[session] != files)
        job = wait("the leader runs a job", job_on_leader)
        on_machine(f"echo 1 > {group}/../cgroup.kill")
        assert client.result(job)["attempts"] > 1
        wait("the container restarts", lambda: containers(pod)["node"]["restartCount"] > restarts)
        wait_until_ready(pod)
    wait("the node runs a job", lambda: leader in [client.result(job)["node"] for job in [client.submit("sleep 6") for _ in VOTERS]])


def resources(client: Client) -> None:
    """Programs count towards their pod, whose memory limit ends only the program"""
    session = client.open_session()
    pod = pod_of(client, client.node_of(session))
    group = control_group(pod, "engine")

    def counter(file: str, key: str) -> int:
        return int(on_machine(f"grep -w {key} {group}/{file}").split()[1])

    before = counter("../memory.stat", "shmem")
    client.run(session, "dd if=/dev/zero of=/dev/shm/held bs=1M count=64")
    assert counter("../memory.stat", "shmem") - before > 60 << 20
    # The session itself may use 1 GiB.
    run = client.run(session, "rm /dev/shm/held; dd if=/dev/zero of=/dev/null bs=500M count=1")
    assert run["verdict"] != "accepted" and counter("memory.events.local", "oom") > 0, run
    client.write(session)
    assert control_group(pod, "engine") == group


def deleted_voter(client: Client) -> None:
    """The leader's pod is deleted while the registry is down: it returns at once, and is ready with the registry"""
    leader = client.ask("/v1/cluster")["leader"]
    pod = pod_of(client, leader)
    on_machine("systemctl stop test-docker-registry")
    with client.load():
        sh(f"kubectl -n quorun delete pod {pod}")
        wait("the pull fails", lambda: "connection refused" in sh(f"kubectl -n quorun logs {pod} -c sandbox-image || true"))
        index = client.ask("/v1/cluster")["applied_index"]
        wait("the voter applies new entries", lambda: (client.nodes()[pod].get("applied_index") or 0) > index)
        node = client.nodes()[pod]
        assert (node["id"], node["role"]) == (leader, "voter"), node
        assert not containers(pod)["node"]["ready"]
        on_machine("systemctl start test-docker-registry")
        wait_until_ready(pod)


def lost_volume(client: Client) -> None:
    """A voter is killed and loses its volume, and a new node takes its vote"""
    pod = VOTERS[1]
    old = client.nodes()[pod]["id"]
    volume = get(f"pvc/data-{pod}")["spec"]["volumeName"]
    group = control_group(pod, "node")
    with client.load():
        on_machine(f"echo 1 > {group}/cgroup.kill && rm -r {MACHINE_FOLDER}/{volume}/node")
        sh(*guide("Replace a lost volume"))
        node = client.nodes()[pod]
        assert node["id"] != old and node["role"] == "voter", node
        wait_until_ready(pod)


def executors(client: Client) -> None:
    """Two executors join, and one leaves with a running job and a live session"""
    sh(*guide("Add executors"))
    for pod in ("quorun-executor-1", "quorun-executor-2"):
        node = client.nodes()[pod]["id"]
        wait(f"{pod} has a session", lambda: node in map(client.node_of, client.sessions) or not client.open_session())  # noqa: B023
    jobs = [client.submit("sleep 50", requires=["executor"], limits={"cpu_ms": 20000, "wall_ms": 600000}) for _ in range(2)]
    wait("both executors are busy", lambda: all(client.ask(f"/v1/jobs/{job}")["state"] == "running" for job in jobs))
    with client.load():
        sh(f"{UPGRADE} --set executors.replicas=1")
        sh(f"kubectl -n quorun wait --for=delete pod/{pod} --timeout={DEADLINE_S}s")
    assert sorted(client.nodes()) == ["quorun-executor-1", *VOTERS]
    assert [client.result(job)["attempts"] for job in jobs] == [1, 1]


def upgrade(client: Client) -> None:
    """An upgrade replaces every pod"""
    before = {pod["metadata"]["uid"] for pod in get("pods")["items"]}
    with client.load():
        sh(*guide("Change settings"))
    assert before.isdisjoint(pod["metadata"]["uid"] for pod in get("pods")["items"])
    nodes = client.ask("/v1/cluster")["nodes"]
    assert len(nodes) == len(before) and all(node["alive"] for node in nodes), nodes


def no_executors(client: Client) -> None:
    """The last executor leaves"""
    sh(f"{UPGRADE} --set executors.replicas=0")
    sh(f"kubectl -n quorun wait --for=delete pod/quorun-executor-1 --timeout={DEADLINE_S}s")
    assert sorted(client.nodes()) == VOTERS


def killed_engine(client: Client) -> None:
    """A daemon is killed with a live session, and its node takes work again"""
    home = client.node_of(next(iter(client.sessions)))
    pod = pod_of(client, home)
    group = control_group(pod, "engine")
    on_machine(f"kill -KILL $(grep -xFf {group}/daemon/cgroup.procs <(pgrep -x dockerd))")
    wait("the engine restarts", lambda: containers(pod)["engine"]["restartCount"])
    wait("its sandboxes are gone", lambda: on_machine(f"test -e {group} || echo gone"))
    wait("the node runs a job", lambda: home in [client.result(job)["node"] for job in [client.submit("sleep 6") for _ in VOTERS]])


ENGINE_CHECKS = (first_job, resources, deleted_voter, lost_volume, executors, upgrade, no_executors, killed_engine)
NATIVE_CHECKS = (first_job, restricted, killed_pod, lost_volume, executors, upgrade, no_executors)
CHECKS = {check.__name__: check for check in ENGINE_CHECKS + NATIVE_CHECKS}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("image", help="the engine's image, such as docker:29-dind; with --native, that of ./deploy.sh images --native")
    parser.add_argument("--native", action="store_true", help='install native pods, under the Pod Security Standard "restricted"')
    parser.add_argument("--machine", default="bash -c", help="command that gives its argument to Bash on the machine, such as: ssh HOST")
    parser.add_argument("--folder", type=Path, help="working folder; that of an earlier run continues with its release")
    parser.add_argument("--only", nargs="+", choices=CHECKS, metavar="CHECK", help=", ".join(CHECKS))
    options = parser.parse_args()
    os.chdir(options.folder or tempfile.mkdtemp())
    print(f"working folder: {Path.cwd()}", flush=True)
    os.environ.update(KUBECONFIG=os.path.abspath("kubeconfig"), MACHINE=options.machine)
    os.environ.update(REGISTRY="10.99.0.1:5000/quorun", REGISTRY_USER="test", REGISTRY_PASSWORD="test")
    version = sh("quorun --version").split()[1]
    if not Path("kubeconfig").exists():
        images.store_all(Path("registry"), version, options.image, options.native)
        start_kubernetes()
    if not Path("deploy").exists():
        install(options.native)
    print(versions(options.native), flush=True)

    token = base64.b64decode(get("secret/quorun")["data"]["admin-token"]).decode()
    client = Client(token, None if options.native else f"quorun/sandbox:{version}")
    acknowledged = Path("acknowledged.json")
    if acknowledged.exists():
        client.jobs, client.sessions = json.loads(acknowledged.read_text())
    for name in options.only or [check.__name__ for check in (NATIVE_CHECKS if options.native else ENGINE_CHECKS)]:
        started = time.monotonic()
        client.retries.clear()
        try:
            CHECKS[name](client)
            print(f"ok {name}: {CHECKS[name].__doc__} ({client.verify()}; {time.monotonic() - started:.0f} s)", flush=True)
        except Exception:
            print(f"FAILED {name}: {CHECKS[name].__doc__}\n{sh('kubectl -n quorun get pods')}", flush=True)
            raise
        finally:
            acknowledged.write_text(json.dumps([client.jobs, client.sessions]))


if __name__ == "__main__":
    main()
