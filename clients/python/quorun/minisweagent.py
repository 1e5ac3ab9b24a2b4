"""Environment for mini-swe-agent: `environment_class: quorun.minisweagent.QuorunEnvironment`."""

import os
from contextlib import ExitStack
from typing import Any, cast

from minisweagent import exceptions
from minisweagent.agents.default import DefaultAgent
from minisweagent.exceptions import LimitsExceeded, Submitted
from pydantic import BaseModel, ConfigDict

from ._blocking import Client, Session
from ._client import AsyncClient, AsyncSession
from ._loop import block
from ._tasks.attempt import Attempt
from ._tasks.environments import Builder
from ._tasks.maxima import OF_SESSIONS, with_maxima
from ._tasks.plan import Recipe, Terms
from ._tasks.room import with_room
from ._tasks.session import Launcher, has_not_started, missing_files, reason_of, reject_lost_time, repeated_entrypoint
from ._transport import log
from .errors import QuorunError
from .options import Limits, RunOptions, SessionOptions
from .results import Run

_SUBMIT = "COMPLETE_TASK_AND_SUBMIT_FINAL_OUTPUT"
_SWE_BENCH_CWD = "/testbed"
_UNAME = ("system", "node", "release", "version", "machine")
_plain_query = DefaultAgent.query
# Early versions of mini-swe-agent have no time limit.
_TIME_EXCEEDED = getattr(exceptions, "TimeExceeded", ())


class QuorunEnvironmentConfig(BaseModel):
    """The token comes from QUORUN_TOKEN, because the agent saves these settings in its trajectories."""

    model_config = ConfigDict(extra="forbid", coerce_numbers_to_str=True)

    urls: str | list[str] | None = None
    cwd: str = ""
    timeout: float = 30
    """Wall-clock limit of a command, in seconds."""
    image: str | None = None
    environment: str | None = None
    user: str | None = None
    interpreter: list[str] = []
    """Program that gets each command as its last argument; by default the session's shell."""
    env: dict[str, str] = {}
    forward_env: list[str] = []
    """Variables of this process that commands get too."""
    limits: Limits = {}
    network: list[str] = []
    ttl_s: int = 3600


class QuorunEnvironment:
    """Runs an agent's commands in a session, whose files survive the loss of a node."""

    def __init__(self, **settings: Any) -> None:
        self.config = QuorunEnvironmentConfig(**settings)
        options = self.config.model_dump(include={"image", "environment", "user", "limits", "network", "ttl_s"})
        options["env"] = {name: os.environ[name] for name in self.config.forward_env if name in os.environ} | self.config.env
        self._has_own_image = bool(self.config.image or self.config.environment)
        if self._has_own_image:
            options["permissions"] = "image"
        client = Client(self.config.urls)
        self._attempt = Attempt()
        self._terms = Terms(self.config.limits)

        with ExitStack() as stack:
            self.session = stack.enter_context(Session(client, block(_create(client._async, cast(SessionOptions, options))).id))
            # The startup file would change the PATH that the probe finds.
            self._startup = {name: value for name, value in options["env"].items() if name == "BASH_ENV"}
            self._launcher = Launcher(self.session.command(Launcher.PROBE, env=dict.fromkeys(self._startup, "")))
            # The agent's prompts describe the container in which its commands run.
            uname = self.session.command("for part in s n r v m; do uname -$part; done", env={"BASH_ENV": ""})
            self._uname = dict(zip(_UNAME, uname.stdout.splitlines(), strict=False))
            self._cleanup = stack.pop_all()

    def _run(self, command: str, cwd: str, timeout: float | None) -> Run:
        wall_ms = timeout * 1000 if timeout else self.config.limits.get("wall_ms", self.config.timeout * 1000)
        options: RunOptions = {"limits": {"wall_ms": round(wall_ms)}, "on_output_limit": "truncate"}
        if cwd:
            options["cwd"] = cwd
        if self.config.interpreter:
            command, options["env"] = self._launcher.command([*self.config.interpreter, command], self._startup)

        session = self.session._async
        run = block(with_room(session._client, lambda: session.command(f"exec 2>&1; {command}", **options)))
        self._attempt.note_limits(run, self._terms)
        self._attempt.has_timed_out |= run.verdict == "time_limit"
        if has_not_started(run) and cwd == _SWE_BENCH_CWD and not self._has_own_image:
            raise QuorunError(f"the standard image has no {cwd}; `quorun-mini-extra swebench` gives each instance its own image")
        for loss in run.losses:
            if loss.kind == "files_missing":
                raise missing_files(run, loss)
        if run.restored and run.restored.entrypoint_repeated and not self.session.info().ready:
            raise repeated_entrypoint(run)
        return run

    def execute(self, action: dict[str, Any], cwd: str = "", *, timeout: float | None = None) -> dict[str, Any]:
        """Runs a command. A failure of the cluster raises, so the model never sees it as its own."""
        run = self._run(action.get("command", ""), cwd or self.config.cwd, timeout)
        exited = run.ok or (run.cause is not None and run.cause.reason == "exit_code")
        notes = _losses(run) if exited else [f"The command was stopped: {reason_of(run)}.", *_losses(run)]
        first, _, rest = run.stdout.lstrip().partition("\n")
        if run.ok and first.strip() == _SUBMIT and not run.truncated.stdout:
            raise Submitted({"role": "exit", "content": rest, "extra": {"exit_status": "Submitted", "submission": rest}})
        return {"output": run.stdout + run.stderr, "returncode": run.exit_code if exited else -1, "exception_info": " ".join(notes)}

    def reject_lost_time(self) -> None:
        """Raises if the cluster has repeated a command or moved the session. An agent whose time is up calls it."""
        self._attempt.has_timed_out = True
        block(reject_lost_time(self.session._async))

    def reject_failure(self) -> None:
        """Raises if a limit that the task has not named has hindered the agent. One that ends without a submission calls it."""
        self._attempt.reject_failure()

    def get_template_vars(self, **more: Any) -> dict[str, Any]:
        return self.config.model_dump() | self._uname | more

    def serialize(self) -> dict[str, Any]:
        name = f"{type(self).__module__}.{type(self).__name__}"
        config = {"environment": self.config.model_dump(), "environment_type": name}
        return {"info": {"config": config, "quorun_session": self.session.id, "quorun_obstacles": self._attempt.obstacles}}

    def cleanup(self) -> None:
        """Deletes the session. Without this call, it expires `ttl_s` after its last use."""
        self._cleanup.close()


def _query(agent: Any) -> Any:
    """Wraps the method in which every agent checks its limits, because an environment learns nothing of that."""
    try:
        return _plain_query(agent)
    except LimitsExceeded as end:
        if isinstance(agent.env, QuorunEnvironment):
            if isinstance(end, _TIME_EXCEEDED):
                agent.env.reject_lost_time()
            agent.env.reject_failure()
        raise


DefaultAgent.query = _query


async def _create(client: AsyncClient, options: SessionOptions) -> AsyncSession:
    """Creates a session. An image becomes an environment first, because that has the image's user and directory."""
    named = options["limits"]
    if options.get("environment"):
        # It has limits of its own.
        return await client.session(**options)
    if image := options.pop("image", None):
        built = await Builder(client, "mini", "refresh").environment(
            Recipe({"dockerfile": f"FROM {image}"}), lambda warning: log.warning("%s: %s", image, warning)
        )
        options["environment"] = built.name
        # A session would inherit the processors of its build.
        named = {"cpus": 1, **named}

    async def create(limits: Limits) -> AsyncSession:
        limited: SessionOptions = {**options, "limits": limits}
        return await client.session(**limited)

    return await with_room(client, lambda: with_maxima(client, OF_SESSIONS, named, create), kept=options.get("environment"))


def _losses(run: Run) -> list[str]:
    notes = []
    if run.truncated.stdout:
        notes.append("The output is too long and was cut.")
    notes += [f"A limit was reached: {reached.text}." for reached in run.limits_reached if reached.host or reached.kind == "processes"]
    if run.not_saved:
        notes.append(f"Changes to files were not saved: {run.not_saved}.")
    if run.restored and run.restored.processes:
        notes.append(f"The container was restarted, which has ended these processes: {', '.join(run.restored.processes)}.")
    return notes
