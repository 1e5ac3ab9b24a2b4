"""What the adapters for Harbor and Inspect share. The directory `adapters` tests them with their frameworks."""

import asyncio
from contextlib import nullcontext

import pytest
from servers import Cluster

from quorun import AsyncClient, AttemptError, JobError, RequestError, Run
from quorun._tasks.attempt import Attempt
from quorun._tasks.environments import Builder
from quorun._tasks.group import Group
from quorun._tasks.plan import Recipe, Servers, ServicePlan, Terms
from quorun._tasks.session import TaskSession
from quorun.results import LimitReached


async def start_task(dockerfile: str, servers: Servers) -> TaskSession:
    plan = ServicePlan("main", Recipe({"dockerfile": dockerfile}), servers=servers)
    group = Group([plan], Builder(AsyncClient(timeout_s=120), "inspect", "reuse"), Attempt())
    await group.start()
    return group.services["main"].task


async def restored_task(image: str, servers: Servers) -> TaskSession:
    """Returns a fork of a task whose entrypoint still runs."""
    task = await start_task(f"FROM {image}\nCMD echo entered >> log; sleep 600", servers)
    async with task.session:
        await task.command("until rm log; do sleep 0.1; done", {})
        return TaskSession(await task.session.fork())


def test_registered_servers_return_beside_the_entrypoint(image: str) -> None:
    task = asyncio.run(restored_task(image, {"start": ["echo started >> log"], "ready": "grep entered log && grep started log"}))
    run = asyncio.run(task.command("seq 100000; sort log", {"limits": {"output_kb": 1}}))
    assert run.ok and run.stdout.endswith("100000\nentered\nstarted\n")
    assert asyncio.run(task.session.info()).permissions == "image"


def test_long_paths_are_lost_only_by_a_restore(image: str) -> None:
    async def check() -> None:
        async with await AsyncClient(timeout_s=120).session(image=image) as session:
            run = await TaskSession(session).command("mkdir -p $(printf '%0200d/' {1..30})", {})
            assert run.ok and run.not_saved
            assert [loss.kind for loss in run.losses] == ["long_paths_not_saved"]
            with pytest.raises(JobError, match="4096 bytes"):
                await TaskSession(await session.fork()).command("true", {})

    asyncio.run(check())


@pytest.mark.parametrize(
    ("fields", "is_harmful"),
    [
        ({"not_saved": "other words", "losses": [{"kind": "long_paths_not_saved", "text": "other words"}]}, False),
        ({"losses": [{"kind": "files_missing", "text": "other words"}]}, True),
        ({"losses": [{"kind": "of_a_later_version", "text": ""}]}, True),
    ],
)
def test_kind_of_a_loss_decides(fields: dict[str, object], is_harmful: bool) -> None:
    async def check() -> None:
        async with await AsyncClient(timeout_s=120).session() as session:
            run = Run.model_validate((await session.command(":")).model_dump() | fields)
            with pytest.raises(JobError) if is_harmful else nullcontext():
                await TaskSession(session)._reject_losses(run)

    asyncio.run(check())


@pytest.mark.parametrize(
    ("servers", "message"), [({}, "entrypoint has run again"), ({"ready": "false", "ready_timeout_s": 1}, "not ready")]
)
def test_loss_fails_all_later_commands(image: str, servers: Servers, message: str) -> None:
    task = asyncio.run(restored_task(image, servers))
    for _ in range(2):
        with pytest.raises(JobError, match=message):
            asyncio.run(task.command("true", {}))


def test_lost_process_is_a_loss() -> None:
    async def run() -> None:
        async with await AsyncClient(timeout_s=120).session() as session:
            await session.command("sleep 600 &")
            with pytest.raises(JobError, match="without its processes"):
                await TaskSession(await session.fork()).check()

    asyncio.run(run())


def test_sleeping_entrypoint_is_no_loss(image: str) -> None:
    async def run() -> None:
        task = await start_task(f'FROM {image}\nCMD ["sleep", "infinity"]', {})
        async with task.session as session:
            await session.command("until grep -qsx sleep /proc/*/comm; do sleep 0.05; done")
            async with await session.fork() as copy:
                await TaskSession(copy).check()

    asyncio.run(asyncio.wait_for(run(), 120))


def test_repeated_run_is_a_loss_once_the_time_is_up(cluster: Cluster) -> None:
    async def run() -> None:
        async with await AsyncClient(timeout_s=120).session() as session:
            await TaskSession(session, Attempt(lambda: True)).check()
            task = TaskSession(session)
            command = asyncio.create_task(task.command("sleep 777", {"limits": {"wall_ms": 300_000}}))
            await asyncio.to_thread(cluster.repeat_run, session.id)
            await task.check()

            command.cancel()
            await asyncio.wait([command])
            for late in (task, TaskSession(session, Attempt(lambda: True))):
                with pytest.raises(JobError, match="time is up"):
                    await late.check()

    asyncio.run(run())


@pytest.mark.parametrize(
    ("terms", "kind", "host", "is_obstacle"),
    [
        (Terms(), "memory", None, True),
        (Terms({"memory_kb": 1}), "memory", None, False),
        (Terms({"memory_kb": 1}), "processes", None, True),
        (Terms({"memory_kb": 1}), "of_a_later_version", None, True),
        (Terms(), "cpus", None, False),
        (Terms(), "network", "tools.example", False),
        (Terms(), "node_network", "tools.example", True),
        (Terms(has_internet=True), "network", "tools.example", True),
        (Terms(has_internet=True), "network", None, True),
        (Terms(has_internet=True), "network", "db", False),
        (Terms(has_internet=True, own_names={"main"}), "network", "main", True),
        (Terms(has_internet=True, other_names={"db.internal"}), "network", "db.internal", False),
    ],
)
def test_only_limits_of_the_cluster_are_obstacles(terms: Terms, kind: str, host: str | None, is_obstacle: bool) -> None:
    attempt = Attempt()
    attempt.note_limits(Run.model_construct(limits_reached=[LimitReached(kind=kind, text="the cause", host=host)]), terms)
    with pytest.raises(AttemptError, match="the cause") if is_obstacle else nullcontext():
        attempt.reject_failure()

    attempt.has_timed_out = True
    assert bool(attempt.obstacles) == (is_obstacle or kind == "cpus")


def test_refused_request_is_an_obstacle() -> None:
    async def run() -> None:
        async with await AsyncClient(timeout_s=120).session() as session:
            task = TaskSession(session)
            with pytest.raises(RequestError):
                await task.call(lambda session: session.read("missing", user="user"))
            task.attempt.reject_failure()

            with pytest.raises(RequestError):
                await task.command("true", {"env": {"LONG": "x" * (128 << 10)}})
            await task.check()
            with pytest.raises(AttemptError, match="HTTP 422"):
                task.attempt.reject_failure()

    asyncio.run(run())
