"""The services of one attempt, which start and end together.

A group never waits for room while it has sessions. It removes them and begins again after a random pause, so
groups that have started in part cannot starve each other.
"""

import asyncio
import random
import time
from collections.abc import Awaitable, Iterable, Sequence
from contextlib import aclosing
from functools import partial
from typing import Any
from uuid import uuid4

from .._client import AsyncSession
from ..errors import BuildError, ClusterError, QuorunError, RequestError, ServiceError
from ..options import Limits, SessionOptions
from .attempt import Attempt
from .environments import Builder, Built
from .maxima import OF_SESSIONS, with_maxima
from .plan import ServicePlan
from .room import with_room
from .service import Service
from .session import TaskSession, prefixed_errors

ROOM_TIMEOUT_S = 300
"""Time for which a group begins again while the cluster has no room for it."""
START_TIMEOUT_S = 3600
"""Time in which all services must have started, after their builds."""
HEAD_START_S = 3
"""Time that services without a health check get before the attempt. Tasks rely on Docker's tools taking about as long."""
_LONGEST_PAUSE_S = 30
_ROOM_INTERVAL_S = 2
"""Time between two looks at whether a run waits for memory."""
_REMOVAL_TIMEOUT_S = 90
_REBUILDS = 3
"""Number of times that an environment is provided, if other evaluations remove it before it has a session."""


class _NoRoom(ClusterError):
    """The cluster has no room for a group now."""


class Group:
    def __init__(self, plans: Sequence[ServicePlan], builder: Builder, attempt: Attempt, labels: Sequence[str] = ()) -> None:
        self.attempt = attempt
        self.services: dict[str, Service] = {}
        """In the order of the plans, once the group has started."""
        self._plans = plans
        self._builder = builder
        self._client = builder.client
        self._label = f"group:{uuid4()}"
        self._labels = [*labels, self._label]
        self._is_supervised = len(plans) > 1 or any(plan.mounts or plan.host_lines or plan.restart != "no" for plan in plans)
        self._creations: list[asyncio.Future[AsyncSession]] = []

    async def start(self) -> None:
        """Builds and starts all services. If it raises or is cancelled, no session is left."""
        deadline = None
        pause_s = 1.0
        while True:
            try:
                return await self._start_once(is_crowded=deadline is not None)
            except _NoRoom as error:
                await self.remove()
                if deadline is None:
                    deadline = time.monotonic() + ROOM_TIMEOUT_S
                    self.attempt.warn(f"waiting for room: {error}")
                if time.monotonic() >= deadline:
                    raise ClusterError(f"the task's services have found no room within {ROOM_TIMEOUT_S} s: {error}") from None
            except BaseException:
                await self.remove()
                raise
            await asyncio.sleep(random.SystemRandom().uniform(0, pause_s))
            pause_s = min(2 * pause_s, _LONGEST_PAUSE_S)

    async def check(self) -> None:
        """Collects what has happened to all services, and raises for a loss."""
        await _run_all(service.check() for service in self.services.values() if not service.task.is_stopped)

    async def remove(self) -> None:
        """Removes all sessions, even if the caller is cancelled meanwhile."""
        creations = self._creations
        self._creations = []
        self.services = {}
        await _finish([asyncio.ensure_future(self._remove(creation)) for creation in creations])

    async def _remove(self, creation: asyncio.Future[AsyncSession]) -> None:
        async def remove() -> None:
            await asyncio.wait([creation])
            if not creation.cancelled() and creation.exception() is None:
                await creation.result().delete()

        try:
            await asyncio.wait_for(remove(), _REMOVAL_TIMEOUT_S)
        except (QuorunError, asyncio.TimeoutError) as error:
            if not (isinstance(error, RequestError) and error.type == "unknown-session"):
                self.attempt.warn(f"a session with the label {self._label} stays until it expires: {error!r}")

    async def _start_once(self, is_crowded: bool) -> None:
        try:
            # Otherwise the group's own sessions could take the place that one of its builds needs.
            for plan in self._plans if is_crowded else []:
                await self._environment(plan)
            await _run_all(self._reserve(plan) for plan in self._plans)
        except RequestError as error:
            # An owner can have as many environments as sessions.
            if error.type in ("too-many-sessions", "too-many-environments") and len(self._plans) <= error.limit:
                raise _NoRoom(str(error)) from error
            raise
        except BuildError as error:
            # A build needs a session too, and has only a text for its failure.
            if "--sessions-per-owner" in str(error):
                raise _NoRoom(str(error)) from error
            raise
        self.services = {plan.name: self.services[plan.name] for plan in self._plans}

        starting = asyncio.ensure_future(self._start_in_order())
        watching = asyncio.ensure_future(self._reject_wait_for_memory())
        try:
            done, _ = await asyncio.wait([starting, watching], timeout=START_TIMEOUT_S, return_when=asyncio.FIRST_COMPLETED)
            if not done:
                raise ServiceError(f"the task's services have not started within {START_TIMEOUT_S} s")
            (starting if starting in done else watching).result()
        finally:
            for service in self.services.values():
                service.stop_following()
            await _cancel([starting, watching])

    def _prefix(self, plan: ServicePlan) -> str:
        return f"service {plan.name}: " if len(self._plans) > 1 else ""

    async def _environment(self, plan: ServicePlan) -> Built:
        with prefixed_errors(self._prefix(plan)):
            return await self._builder.environment(plan.recipe, lambda warning: self.attempt.warn(self._prefix(plan) + warning))

    async def _reserve(self, plan: ServicePlan) -> None:
        """Builds a service and creates its session, which keeps the environment from being removed."""
        for left in reversed(range(_REBUILDS)):
            built = await self._environment(plan)
            create = partial(with_maxima, self._client, OF_SESSIONS, plan.terms.limits, partial(self._create, plan, built.name))
            try:
                with prefixed_errors(self._prefix(plan)):
                    session = await with_room(self._client, create, kept=built.name)
            except RequestError as error:
                if error.type != "unknown-environment" or not left:
                    raise
                self._builder.forget(plan.recipe)
            else:
                task = TaskSession(session, self.attempt, plan.terms, self._prefix(plan))
                self.services[plan.name] = Service(plan, built.build, task, self._is_supervised)
                return

    async def _create(self, plan: ServicePlan, environment: str, limits: Limits) -> AsyncSession:
        if limits["memory_kb"] < plan.least_memory_kb:
            raise ServiceError("shm_size needs twice as much memory, which is more than --max-session-memory-mb")
        options: SessionOptions = {
            "environment": environment,
            "entrypoint": not self._is_supervised,
            "permissions": "image",
            "env": plan.env,
            # A session would inherit the processors of its build.
            "limits": {"cpus": 1, **limits},
            "network": plan.network,
            "labels": self._labels,
        }
        # A cancelled request could leave a session whose id nobody knows.
        self._creations.append(asyncio.ensure_future(self._client.session(**options)))
        return await asyncio.shield(self._creations[-1])

    async def _start_in_order(self) -> None:
        async def link(service: Service) -> None:
            await service.task.session.update(
                links={host: self.services[name].task.session.id for host, name in service.plan.links.items()}
            )

        async def start(service: Service) -> None:
            await _run_all(self.services[name].reach(condition) for name, condition in service.plan.depends_on.items())
            await service.start()

        services = self.services.values()
        if len(services) > 1:
            await _run_all(link(service) for service in services if service.plan.links)
        await _run_all(map(start, services))
        if any(service.needs_head_start for service in services):
            await asyncio.sleep(HEAD_START_S)
        await _run_all(service.conclude_start() for service in services)

    async def _reject_wait_for_memory(self) -> None:
        """Raises once a node lets one of several services wait for memory, and never returns."""
        while True:
            await asyncio.sleep(_ROOM_INTERVAL_S)
            if len(self._plans) > 1:
                async with aclosing(self._client.jobs(label=self._label, state=["queued", "running"])) as jobs:
                    async for listed in jobs:
                        # A list does not say what its jobs wait for.
                        waiting = (await self._client.job(listed.id)).waiting
                        if waiting and waiting.kind == "session_memory":
                            raise _NoRoom(f"a service waits for {waiting.text}")


async def _run_all(calls: Iterable[Awaitable[object]]) -> None:
    """Runs calls concurrently. The first failure cancels the others."""
    tasks = [asyncio.ensure_future(call) for call in calls]
    try:
        await asyncio.gather(*tasks)
    finally:
        await _cancel(tasks)


async def _cancel(tasks: Sequence[asyncio.Future[Any]]) -> None:
    for task in tasks:
        task.cancel()
    await _finish(tasks)
    for task in tasks:
        if not task.cancelled():
            task.exception()  # a consequence of the failure that is under way


async def _finish(tasks: Sequence[asyncio.Future[Any]]) -> None:
    """Waits for tasks, and postpones the caller's cancellation until then."""
    cancellation = None
    while not all(task.done() for task in tasks):
        try:
            await asyncio.wait(tasks)
        except asyncio.CancelledError as error:
            cancellation = error
    if cancellation:
        raise cancellation
