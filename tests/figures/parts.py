"""The parts of a measurement, in the order in which they run."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from . import bench, failover, features, links, memory, sessions
from .context import Context
from .data import Results


@dataclass
class Part:
    measure: Callable[[Context], Results]
    # About three times what the part takes on two slow cores.
    deadline_s: int
    needs_docker: bool = False
    needs_etcd: bool = False
    # `quorun bench baseline` starts the image's interpreter with chroot.
    needs_root: bool = False
    # Commands that native nodes and their references need.
    toolchains: tuple[str, ...] = ()


PARTS = {
    "busy": Part(partial(bench.busy, executor="docker"), 960, needs_docker=True),
    "busy-native": Part(partial(bench.busy, executor="native"), 900, toolchains=("gcc", "g++", "python3", "node", "javac", "java")),
    "short": Part(partial(bench.short_jobs, executor="docker"), 240, needs_docker=True, needs_root=True),
    "short-native": Part(partial(bench.short_jobs, executor="native"), 180, toolchains=("python3",)),
    "sessions": Part(sessions.sessions, 240, needs_docker=True),
    "links": Part(links.links, 240, needs_docker=True),
    "features": Part(features.features, 480, needs_docker=True),
    "leader-killed": Part(bench.leader_failover, 180),
    "node-killed": Part(failover.node_failover, 180, needs_docker=True),
    "accept": Part(bench.acceptance, 240, needs_etcd=True),
    "complete": Part(bench.completion, 360),
    "idle": Part(memory.idle, 120, needs_docker=True),
    "queued": Part(memory.queued, 240),
    "small-cases": Part(bench.small_cases, 720, needs_docker=True),
    "languages": Part(bench.languages, 1500, needs_docker=True),
}
