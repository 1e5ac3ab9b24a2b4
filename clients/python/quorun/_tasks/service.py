"""One container of a task: its main process, its health check and its end.

The cluster starts the entrypoint of a session when it creates it, and knows when a restore need not repeat it.
That suits a task with one plain container. Any other service is *supervised*: its session is created first, and
its main process starts later as a command in the background, which also shows how it has ended.
"""

import asyncio
import math
import re
import shlex
import time
from contextlib import suppress

from ..errors import RequestError, ServiceError
from ..results import Build, Healthcheck, Job, Run
from .mounts import note_shared_writes, prepare_files
from .plan import Servers, ServicePlan
from .session import RESTART_MARK, Launcher, TaskSession, exit_status, stderr_of

_DEFAULT_CHECK = Healthcheck(test=["NONE"], interval_s=30, timeout_s=30, start_period_s=0, start_interval_s=5, retries=3)
_READY_TIMEOUT_S = (120, 240)
"""The usual and the longest wait of the cluster for `ready`."""
_SIGNALS = {"HUP": 1, "INT": 2, "QUIT": 3, "USR1": 10, "USR2": 12, "TERM": 15, "WINCH": 28}
"""Linux's numbers of the signals with which services are stopped."""
_SLEEPER = re.compile(r"exec ((/bin/)?(ba)?sh -c )?(sleep infinity|tail -f /dev/null)")
"""The words of an entrypoint that only keeps a container alive."""
_SHOWN = 1000
"""Number of characters of a program's output that an error quotes."""


class Service:
    launcher: Launcher
    """Set once the service has started."""

    def __init__(self, plan: ServicePlan, build: Build, task: TaskSession, is_supervised: bool) -> None:
        self.plan = plan
        self.task = task
        self._is_supervised = is_supervised
        self._command = build.entrypoint and _with_restarts(build.entrypoint, plan.restart)
        self._check = (build.healthcheck or _DEFAULT_CHECK).model_copy(update=plan.healthcheck)
        does_work = build.entrypoint and not _SLEEPER.fullmatch(" ".join(shlex.split(build.entrypoint)))
        self.needs_head_start = bool(does_work and not self._check_argv() and "ready" not in plan.servers)
        """Whether it may start a server, of which nothing tells when it is ready."""
        self._main: Run | None = None
        self._prepared_run = 0
        """Run after which its mounts were in place."""
        self._exit: asyncio.Future[Job] = asyncio.get_running_loop().create_future()
        """End of the main process. It is followed only while the group starts."""
        self._has_started = asyncio.Event()
        self._has_settled = asyncio.Event()
        """Set once it is healthy, has exited, or turns out to have no check."""

    async def start(self) -> None:
        """Starts the service, and waits until it is healthy."""
        self.launcher = Launcher(await self.task.command(Launcher.PROBE, {}))
        if self._is_supervised:
            await prepare_files(self.task, self.plan)
            if self.plan.shared_paths:
                self._prepared_run = (await self.task.check()).run
            if not self._command:
                raise await self._failure("it has no command")
            self._main = await self.task.command(self._command, {"background": True, "interactive": self.plan.has_open_input})
            self._exit = asyncio.ensure_future(self.task.session._client.wait(self._main.id))
        self._has_started.set()

        await self._wait_until_healthy()
        self._has_settled.set()

    async def reach(self, condition: str) -> None:
        """Waits for a condition of `depends_on`."""
        if condition == "service_healthy" and not self._check_argv():
            raise ServiceError(f"{self.task.prefix}another service waits until it is healthy, but it has no healthcheck")
        await self._has_started.wait()
        if condition == "service_healthy":
            await self._has_settled.wait()
            if self._exit.done():
                raise await self._exit_failure()
        elif condition == "service_completed_successfully":
            await asyncio.wait([self._exit])
            await self._reject_failed_exit()

    async def conclude_start(self) -> None:
        """Raises if the service has failed meanwhile. Otherwise registers what a restore starts again."""
        if self._is_supervised:
            # After this run, a checkpoint names the service's processes.
            await self.task.check()
        await self._reject_failed_exit()

        servers = self.plan.servers
        # A repeated entrypoint could overwrite the agent's work, so the agent's service needs `ready`.
        if self._check_argv() and not self.plan.is_primary and not self._exit.done():
            servers = self._check_as_ready() | servers
        if not self._is_supervised:
            main = (await self.task.session.info()).start if servers else []
        elif self._command and "ready" in servers and not self._exit.done():
            main = [self._command]
            self.task.restarts_service = True
        else:
            main = []
        if servers:
            servers = {**servers, "start": main + servers.get("start", [])}
            await self.task.session.update(**servers)

    def stop_following(self) -> None:
        # A failure that nobody has asked for is the consequence of another one.
        if not self._exit.cancel() and not self._exit.cancelled():
            self._exit.exception()

    async def check(self) -> None:
        """Collects what has happened to the service, and raises for a loss."""
        run = await self.task.check()
        if self.plan.shared_paths:
            await note_shared_writes(self.task, self.plan, self._prepared_run, run.run)

    async def stop(self) -> None:
        """Ends all processes as `docker stop` does, and keeps the files."""
        session = self.task.session
        await self.check()
        self.task.is_stopped = True
        await session.update(start=[])
        if self._main and self._main.pid and (await session._client.job(self._main.id)).state != "finished":
            await self._signal(self._main.pid)
            with suppress(asyncio.TimeoutError):
                await asyncio.wait_for(session._client.wait(self._main.id), self.plan.stop_grace_s)
        # Unlike signals, the end of the container reaches every process.
        await session.rewind((await self.task.check()).run)

    async def _signal(self, pid: int) -> None:
        """Sends the stop signal. Without `init`, a container's process is PID 1, which ignores a signal unless it has a handler."""
        if not self.plan.has_init and (number := _SIGNALS.get(self.plan.stop_signal)):
            status = await self.task.command(f"cat /proc/{pid}/status", {})
            if (caught := re.search(r"SigCgt:\s*(\w+)", status.stdout)) and not int(caught[1], 16) & 1 << (number - 1):
                return
        try:
            await self.task.session.kill(pid, self.plan.stop_signal)
        except RequestError as error:
            if error.type != "unknown-process":
                raise

    def _check_argv(self) -> list[str]:
        kind, *words = self._check.test
        return {"CMD": words, "CMD-SHELL": ["/bin/sh", "-c", *words]}.get(kind, [])

    def _check_as_ready(self) -> Servers:
        usual_s, longest_s = _READY_TIMEOUT_S
        allowed_s = math.ceil(self._check.start_period_s + self._check.retries * self._check.interval_s)
        return {"ready": shlex.join(self._check_argv()), "ready_timeout_s": min(max(usual_s, allowed_s), longest_s)}

    async def _wait_until_healthy(self) -> None:
        """Checks at Docker's times. An earlier check could meet a server that only prepares its data, as PostgreSQL's does."""
        check = self._check
        if not self._check_argv():
            return
        command, env = self.launcher.command(self._check_argv(), {})
        began = time.monotonic()
        period_ends = began + check.start_period_s
        failures = 0
        while True:
            await asyncio.wait([self._exit], timeout=check.start_interval_s if time.monotonic() < period_ends else check.interval_s)
            if self._exit.done():
                await self._reject_failed_exit()
                return

            counts = time.monotonic() >= period_ends
            run = await self.task.command(command, {"env": env, "limits": {"wall_ms": math.ceil(1000 * check.timeout_s)}})
            if run.ok:
                return
            failures += counts
            if failures >= check.retries:
                output = (run.stdout + stderr_of(run))[-_SHOWN:].strip()
                reason = f"its healthcheck has failed: exit code {exit_status(run)}: {output}"
                raise await self._failure(
                    f"{reason}\nAfter {time.monotonic() - began:.0f} s, the service has printed: {await self._output()}"
                )

    async def _output(self) -> str:
        """Returns the end of what the main process has printed so far."""
        if self._main is None:
            return (await self.task.command(f"tail -c {_SHOWN} /tmp/start-0.log", {})).stdout.strip()
        streams = [await self.task.session.output(self._main.run, "stdout"), await self.task.session.output(self._main.run, "stderr")]
        return b"".join(stream[-_SHOWN:] for stream in streams).decode(errors="replace").strip()

    async def _reject_failed_exit(self) -> None:
        if self._exit.done() and not self._exit.result().ok:
            raise await self._exit_failure()

    async def _exit_failure(self) -> ServiceError:
        job = self._exit.result()
        output = "\n".join(filter(None, [(job.stdout + job.stderr)[-_SHOWN:].strip(), job.message]))
        return await self._failure(f"it has exited with code {exit_status(job)}: {output}")

    async def _failure(self, reason: str) -> ServiceError:
        """Returns the error of a start, with the limits that may have caused it."""
        await self.task.check()
        return ServiceError("; ".join([self.task.prefix + reason, *self.task.attempt.obstacles]))


def _with_restarts(command: str, policy: str) -> str:
    """Wraps a command in a loop that follows Compose's `restart`."""
    kind, _, most = policy.partition(":")
    if kind == "no":
        return command
    steps = [f"({command})", "code=$?"]
    if kind == "on-failure":
        steps.append("[ $code = 0 ] && exit")
    if most and int(most):
        steps.append(f"[ $((count += 1)) -gt {int(most)} ] && exit $code")
    # With a trap, the shell waits for the service to handle the signal.
    return f"{RESTART_MARK} trap 'exit 143' TERM; count=0; while :; do {'; '.join(steps)}; sleep 1; done"
