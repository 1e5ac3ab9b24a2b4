"""Environment for mini-swe-agent: `environment_class: quorun.minisweagent.QuorunEnvironment`."""

from contextlib import ExitStack
from typing import Any

from minisweagent.exceptions import Submitted
from pydantic import BaseModel, ConfigDict

from ._blocking import Client
from .options import Limits, RunOptions
from .results import Run

_SUBMIT = "COMPLETE_TASK_AND_SUBMIT_FINAL_OUTPUT"
_UNAME = ("system", "node", "release", "version", "machine")


class QuorunEnvironmentConfig(BaseModel):
    """The token comes from QUORUN_TOKEN, because the agent saves these settings in its trajectories."""

    model_config = ConfigDict(extra="forbid", coerce_numbers_to_str=True)

    urls: str | list[str] | None = None
    cwd: str = ""
    timeout: float = 30
    """Wall-clock limit of a command, in seconds."""
    image: str | None = None
    env: dict[str, str] = {}
    limits: Limits = {}
    network: list[str] = []
    ttl_s: int = 3600


class QuorunEnvironment:
    """Runs an agent's commands in a session, whose files survive the loss of a node."""

    def __init__(self, **settings: Any) -> None:
        self.config = QuorunEnvironmentConfig(**settings)
        options = self.config.model_dump(exclude={"urls", "cwd", "timeout"})
        options["limits"].setdefault("cpu_ms", 20_000)  # the default maximum of a cluster
        options["limits"].setdefault("wall_ms", round(self.config.timeout * 1000))
        with ExitStack() as stack:
            self.session = stack.enter_context(Client(self.config.urls).session(**options))
            # The agent's prompts describe the machine on which its commands run.
            uname = self.session.command("for part in s n r v m; do uname -$part; done")
            self._uname = dict(zip(_UNAME, uname.stdout.splitlines(), strict=False))
            self._cleanup = stack.pop_all()

    def execute(self, action: dict[str, Any], cwd: str = "", *, timeout: float | None = None) -> dict[str, Any]:
        """Runs a command. A failure of the cluster raises, so the model never sees it as its own."""
        options: RunOptions = {"limits": {"wall_ms": round(timeout * 1000)}} if timeout else {}
        if cwd := cwd or self.config.cwd:
            options["cwd"] = cwd
        run = self.session.command("exec 2>&1; " + action.get("command", ""), **options)
        exited = run.ok or (run.cause is not None and run.cause.reason == "exit_code")
        notes = _losses(run) if exited else [f"The command was stopped: {run.message}.", *_losses(run)]
        first, _, rest = run.stdout.lstrip().partition("\n")
        if run.ok and first.strip() == _SUBMIT and not run.truncated.stdout:
            raise Submitted({"role": "exit", "content": rest, "extra": {"exit_status": "Submitted", "submission": rest}})
        return {"output": run.stdout + run.stderr, "returncode": run.exit_code if exited else -1, "exception_info": " ".join(notes)}

    def get_template_vars(self, **more: Any) -> dict[str, Any]:
        return self.config.model_dump() | self._uname | more

    def serialize(self) -> dict[str, Any]:
        name = f"{type(self).__module__}.{type(self).__name__}"
        return {"info": {"config": {"environment": self.config.model_dump(), "environment_type": name}, "quorun_session": self.session.id}}

    def cleanup(self) -> None:
        """Deletes the session. Without this call, it expires `ttl_s` after its last command."""
        self._cleanup.close()


def _losses(run: Run) -> list[str]:
    notes = []
    if run.truncated.stdout:
        notes.append("The output is too long and was cut.")
    if run.not_saved:
        notes.append(f"Changes to files were not saved: {run.not_saved}.")
    return notes
