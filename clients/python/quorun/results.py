"""Answers of the cluster. Fields of the HTTP API that are not declared here are attributes too."""

from base64 import b64decode
from typing import Any, Literal

from pydantic import BaseModel, ConfigDict, model_validator


class _Answer(BaseModel):
    model_config = ConfigDict(extra="allow")


class Cause(_Answer):
    party: str
    reason: str


class Truncated(_Answer):
    stdout: bool = False
    stderr: bool = False


class Process(_Answer):
    stdout: str = ""
    stderr: str = ""
    stdout_base64: str | None = None
    stderr_base64: str | None = None
    exit_code: int | None = None
    signal: int | None = None
    cpu_ms: int | None = None
    wall_ms: int | None = None
    memory_kb: int | None = None


class _Judged(Process):
    verdict: str | None
    cause: Cause | None = None
    message: str | None = None
    score: float | None = None
    truncated: Truncated = Truncated()

    @property
    def ok(self) -> bool:
        """Whether the verdict is `accepted`."""
        return self.verdict == "accepted"


class Argument(_Answer):
    name: str
    value: str
    """JSON text, which may be cut."""


class CaseResult(_Judged):
    name: str | None
    hidden: bool = False
    arguments: list[Argument] = []
    expected: str | None = None
    returned: str | None = None
    """The function's result as JSON text, which may be cut."""


class OutputFile(_Answer):
    name: str
    content: str | None = None
    content_base64: str | None = None
    missing: str | None = None
    truncated: bool = False
    sha256: str | None = None
    """Hash for `download`, if the file is truncated."""


class Job(_Judged):
    id: str
    state: str
    node: int | None
    attempts: int
    labels: list[str] = []
    queue_position: int | None = None
    waiting_for: str | None = None
    compile: Process | None
    files: list[OutputFile]
    tests: list[CaseResult]
    tests_passed: int | None
    tests_total: int | None
    framework: str | None = None
    """Framework that has run the unit tests, or `command`."""
    points: float | None = None
    max_points: float | None = None


class CodeError(_Answer):
    name: str
    value: str
    traceback: str


class Restored(_Answer):
    from_run: int
    state: str
    lost: list[str]
    changed: list[str]
    processes: list[str]


class Run(Job):
    """A run of a session."""

    run: int
    pid: int | None = None
    results: list[dict[str, Any]]
    value: int | None = None
    error: CodeError | None
    restored: Restored | None
    not_saved: str | None = None
    notice: str | None = None

    @property
    def text(self) -> str | None:
        """The value of the last expression as text."""
        return None if self.value is None else self.results[self.value].get("text/plain")


class SessionFile(_Answer):
    path: str
    size: int


class PathEntry(SessionFile):
    type: str
    mode: str
    owner: str
    group: str
    modified_at: str
    target: str | None = None


class ChangedPath(SessionFile):
    change: Literal["added", "removed", "modified"]
    type: str
    mode: str


class SessionProcess(_Answer):
    pid: int
    run: int | None
    uid: int
    command: str
    cpu_ms: int
    memory_kb: int


class SessionInfo(_Answer):
    state: Literal["live", "parked"]
    node: int | None
    run: int
    image: str | None
    environment: str | None
    user: str
    root: bool
    sudo: bool | None = None
    cpus: float = 1
    network: list[str]
    ttl_s: int
    idle_s: int
    expires_at: str | None


class Problem(_Answer):
    name: str
    title: str | None
    version: int
    tests: int
    signature: dict[str, Any] | None = None
    result_argument: int | None = None
    starters: dict[str, str] = {}
    """Source with which a learner begins, by language."""


class Starters(_Answer):
    starters: dict[str, str]
    """Source with which a learner begins, by language."""
    unavailable: dict[str, str]
    """Why a language has none."""


class LogEntry(_Answer):
    kind: str
    """`step`, `cached`, `stdout`, `stderr` or `warning`."""
    step: int | None
    text: str


class Build(_Answer):
    """An attempt to make a version of an environment. Within an `Environment`, its log is empty."""

    id: str
    state: Literal["building", "ready", "failed"]
    error: str | None
    changed_at: str
    job: str | None
    """Job of the step that runs now, for `stream`."""
    log: list[LogEntry] = []
    warnings: list[str] = []

    @model_validator(mode="after")
    def _add_warnings(self) -> "Build":
        """Older nodes have the warnings only in the log."""
        self.warnings = self.warnings or [entry.text for entry in self.log if entry.kind == "warning"]
        return self


class Environment(_Answer):
    name: str
    tags: dict[str, str]
    """Ids of builds by tag."""
    builds: list[Build]
    """Newest first."""


class StateChanged(_Answer):
    state: str
    node: int | None


class Output(_Answer):
    stream: Literal["stdout", "stderr"]
    text: str
    base64: str | None = None
    """The exact bytes, if they are not UTF-8."""

    @model_validator(mode="before")
    @classmethod
    def _add_text(cls, fields: dict[str, Any]) -> dict[str, Any]:
        return fields if "text" in fields else {**fields, "text": b64decode(fields["base64"]).decode(errors="replace")}


class CaseEnded(CaseResult):
    index: int


class Replaced(_Answer):
    """The job's node was lost and the job begins again. Discard its output so far."""


Event = StateChanged | Output | CaseEnded | Replaced | Job
