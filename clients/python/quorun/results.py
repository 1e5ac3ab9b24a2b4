"""Responses of the cluster, and the rewards that follow from them. Fields that a newer node adds are attributes too."""

from base64 import b64decode
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal

from pydantic import BaseModel, ConfigDict, Field, model_validator
from pydantic.json_schema import SkipJsonSchema
from typing_extensions import TypedDict

if TYPE_CHECKING:
    from .errors import QuorunError


class _Answer(BaseModel):
    model_config = ConfigDict(extra="allow")


class Cause(_Answer):
    party: str
    reason: str
    signal: int | None = None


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


class Compilation(Process):
    cached: bool = False
    truncated: bool = False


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
    isolated: bool | None = None
    """Whether an assertion or a unit test has run in another process than the program."""
    revealed: bool = False
    """True for the failed case that the problem's `feedback` shows, even if it is `hidden`."""
    exception: str | None = None
    """Type of the exception or crash, such as `IndexError`."""
    arguments: list[Argument] = []
    stdin: str | None = None
    stdin_base64: str | None = None
    stdin_sha256: str | None = None
    expected: str | None = None
    expected_base64: str | None = None
    expected_sha256: str | None = None
    group: str | None = None
    team_message: str | None = None
    weight: int | None = None
    limits: dict[str, int | None] | None = None
    returned: str | None = None
    """The function's result as JSON text, which may be cut."""
    points: float | None = None


class OutputFile(_Answer):
    name: str
    content: str | None = None
    content_base64: str | None = None
    missing: str | None = None
    truncated: bool = False
    sha256: str | None = None
    """Hash for `download`, if the file is truncated."""
    size: int | None = None
    not_stored: str | None = None


class Timings(TypedDict, total=False):
    commit_ms: int | None
    queued_ms: int | None
    attempt_ms: int | None
    compile_ms: int | None
    run_ms: int | None
    overhead_ms: int | None
    total_ms: int | None


class GroupResult(TypedDict):
    name: str
    verdict: str | None
    points: float
    max_points: float


class DeliveryAttempt(TypedDict):
    at: str | None
    status: int | None
    error: str | None


class Delivery(TypedDict):
    """State of a job's callback."""

    url: str
    state: str
    next_attempt_at: str | None
    attempts: list[DeliveryAttempt]


class Connections(TypedDict):
    host: str
    port: int
    outcome: str
    count: int
    sent: int
    received: int


class Judgement(TypedDict, total=False):
    id: str
    verdict: str | None
    score: float | None
    points: float
    max_points: float
    tests_passed: int | None
    tests_total: int | None


class Notice(_Answer):
    """A fact about a result that its verdict does not show. Newer nodes can send further kinds."""

    kind: str
    text: str
    image: str | None = None
    wanted_image: str | None = None
    count: int | None = None
    library: str | None = None


class Waiting(_Answer):
    """Reason why a job waits. Newer nodes can send further kinds."""

    kind: str
    text: str
    image: str | None = None
    node: int | None = None


class Job(_Judged):
    id: str
    state: str
    node: int | None
    attempts: int
    labels: list[str] = []
    queue_position: int | None = None
    waiting: Waiting | None = None
    waiting_for: str | None = None
    notices: list[Notice] = []
    compile: Compilation | None
    files: list[OutputFile]
    tests: list[CaseResult]
    tests_passed: int | None
    tests_total: int | None
    checked: bool = False
    """True if tests, unit tests or a problem have judged the run."""
    framework: str | None = None
    """Framework that has run the unit tests, or `command`."""
    yardstick: dict[str, Any] | None = None
    """With `list_tests`: the unit tests that have run, in the form that `unit_tests` takes."""
    points: float | None = None
    max_points: float | None = None
    groups: list[GroupResult] = []
    language: str = ""
    priority: str = "normal"
    owner: str | None = None
    end_user: str | None = None
    problem: str | None = None
    environment: str | None = None
    environment_build: str | None = None
    samples_only: bool = False
    runtime_ms: int | None = None
    submitted_at: str = ""
    started_at: str | None = None
    finished_at: str | None = None
    wait_estimate_ms: int | None = None
    timings: Timings = {}
    callback: Delivery | None = None
    connections: list[Connections] = []
    left_out: bool = False
    rejudge_of: str | None = None
    replaced_by: Judgement | None = None
    source: str | None = None
    source_base64: str | None = None
    entrypoint: str | None = None
    source_files: list[dict[str, Any]] | None = None
    compile_args: list[str] | None = None
    submission: dict[str, Any] | None = None


class ListedJob(Job):
    """A job in a list. Its output, cases and source are empty unless `include` names them."""

    compile: Compilation | None = None
    files: list[OutputFile] = []
    tests: list[CaseResult] = []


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
    entrypoint_repeated: bool = False


class Loss(_Answer):
    kind: str
    text: str


class LimitReached(_Answer):
    """A limit that a process of a session has reached. Newer nodes can send further kinds."""

    kind: str
    text: str
    host: str | None = None


class Run(Job):
    """A run of a session."""

    session: str
    run: int
    pid: int | None = None
    results: list[dict[str, Any]]
    value: int | None = None
    error: CodeError | None
    restored: Restored | None
    losses: list[Loss] = []
    limits_reached: list[LimitReached] = []
    """Limits that any process has reached since the last run in the foreground, whatever the verdict."""
    not_ready: bool = False
    not_saved: str | None = None
    notice: str | None = None

    @property
    def text(self) -> str | None:
        """The value of the last expression as text."""
        return None if self.value is None else self.results[self.value].get("text/plain")


class SessionFile(_Answer):
    path: str
    size: int
    modified_at: str


class PathEntry(SessionFile):
    type: str
    mode: str
    owner: str
    group: str
    modified_at: str
    target: str | None = None


class ChangedPath(SessionFile):
    path: str
    size: int
    modified_at: SkipJsonSchema[str] = Field(default="", exclude=True, repr=False)
    """Empty, because a difference has no time."""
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
    id: str
    job: str
    language: str
    created_at: str
    owner: str | None = None
    end_user: str | None = None
    state: Literal["live", "parked"]
    node: int | None
    run: int
    image: str | None
    environment: str | None
    user: str
    root: bool
    sudo: bool | None = None
    permissions: str | None = None
    cpus: float = 1
    start: list[str] = []
    ready: str | None = None
    ready_timeout_s: int | None = None
    network: list[str]
    links: dict[str, str] = {}
    """Ids of sessions, by the host names that lead to them."""
    ttl_s: int
    idle_s: int
    expires_at: str | None


class Problem(_Answer):
    name: str
    title: str | None
    version: int
    tests: int
    created_at: str
    changed_at: str
    etag: str | None = None
    """Tag of this version, for `if_match`."""
    owner: str | None = None
    labels: list[str] = []
    shared_with: list[str] = []
    layout: list[str] = []
    """Paths at which the unit tests expect the files of a submission."""
    yardstick: dict[str, Any] | None = None
    """After storing: the unit tests by which submissions are measured."""
    trial: dict[str, str | None] | None = None
    warnings: list[str] = []
    """After storing: parts that were dropped, fields that have no effect, and what the trial could not show."""
    content: dict[str, Any] | None = None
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


class Healthcheck(_Answer):
    """The `HEALTHCHECK` of an image, with Docker's defaults. The cluster does not run it."""

    test: list[str]
    interval_s: float
    timeout_s: float
    start_period_s: float
    start_interval_s: float
    retries: int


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
    entrypoint: str | None = None
    """Command line of its `ENTRYPOINT` and `CMD`, once it is ready."""
    healthcheck: Healthcheck | None = None


class Environment(_Answer):
    name: str
    tags: dict[str, str]
    """Ids of builds by tag."""
    builds: list[Build]
    """Newest first."""


class Language(_Answer):
    name: str
    title: str
    aliases: list[str]
    extensions: list[str]
    example: str
    installed_version: str | None
    offered: bool
    disabled: bool
    compiled: bool
    ready: bool | None = None
    limits: dict[str, int]
    compile_limits: dict[str, int] | None
    source: str
    compile: list[str] | None
    version_command: list[str] | None
    run: list[str]
    preload: list[str]
    network: list[str]
    requires: list[str]
    env: dict[str, str]
    zygote: dict[str, str]
    image: str
    image_digest: str | None
    nodes: list[dict[str, Any]]
    origin: str
    version: int
    changed_at: str | None


class StoredFile(_Answer):
    sha256: str
    size: int
    owner: str | None
    created_at: str
    expires_at: str
    needed_by: list[dict[str, str]]
    needed_by_more: bool


class BestSubmission(_Answer):
    best: Judgement
    submissions: int
    submitted_at: str | None = None
    outdated: bool = False


class OwnerResults(_Answer):
    owner: str
    end_user: str | None = None
    problems: dict[str, BestSubmission]


class Results(_Answer):
    """The best submission of each owner and end user to each problem."""

    problems: list[str]
    owners: list[OwnerResults]
    next_cursor: str | None = None


class SubmissionRecord(_Answer):
    """The lasting record of a submission to a problem, with the result that counts."""

    id: str
    job: str
    """The job that has given the result. It differs from `id` after a rejudging, and can be gone."""
    problem: str
    owner: str | None = None
    end_user: str | None = None
    language: str | None
    labels: list[str]
    submitted_at: str
    verdict: str | None
    score: float | None
    points: float | None = None
    max_points: float | None = None
    tests_passed: int | None
    tests_total: int | None
    cpu_ms: int | None
    memory_kb: int | None
    outdated: bool
    program: str
    """`kept`, `not_kept` or `over_quota`. The following fields are not in lists."""
    source: str | None = None
    source_base64: str | None = None
    source_files: list[dict[str, Any]] | None = None
    entrypoint: str | None = None
    message: str | None = None
    cause: Cause | None = None
    compile: Compilation | None = None
    groups: list[GroupResult] = []
    failed_test: CaseResult | None = None
    failed_test_index: int | None = None
    notices: list[Notice] = []
    runtime_ms: int | None = None


class Token(_Answer):
    id: str
    name: str
    role: str
    source: str
    scopes: list[str]
    description: str | None
    created_at: str | None
    expires_at: str | None
    replaced_by: str | None
    expired: bool
    requests_per_s: int | None
    burst: int | None
    max_jobs: int | None
    queue_percent: int | None
    max_priority: str
    inherits: bool
    root: bool
    requires: list[str]
    end_user_limits: dict[str, int | None]


class CreatedToken(Token):
    token: str = Field(repr=False)
    """The secret, which cannot be read again."""


class TemporaryToken(_Answer):
    token: str = Field(repr=False)
    end_user: str
    scopes: list[str]
    expires_at: str


class RemovedEndUser(_Answer):
    jobs: int
    grades: int
    sessions: int


class Usage(_Answer):
    """Usage of one group. A field that is not in `group_by` is None."""

    owner: str | None
    end_user: str | None
    day: str | None
    jobs: int
    cpu_ms: int
    session_s: int


class StateChanged(_Answer):
    state: str
    node: int | None
    attempt: int = 0
    waiting: Waiting | None = None
    waiting_for: str | None = None


class Output(_Answer):
    stream: Literal["stdout", "stderr"]
    attempt: int = 1
    offset: int = 0
    text: str
    base64: str | None = None
    """The exact bytes, if they differ from `text`."""

    @model_validator(mode="before")
    @classmethod
    def _add_text(cls, fields: dict[str, Any]) -> dict[str, Any]:
        return fields if "text" in fields else {**fields, "text": b64decode(fields["base64"]).decode(errors="replace")}


class CaseEnded(CaseResult):
    index: int
    attempt: int = 1


class Replaced(_Answer):
    """The job's node was lost and the job begins again. Discard its output so far."""

    attempt: int | None = None
    by: int | None = None


class Reconnected(_Answer):
    """An attachment has a new connection. No output is missing, but the last input may not have arrived."""

    reason: str


Event = StateChanged | Output | CaseEnded | Replaced | Job
AttachmentEvent = StateChanged | Output | Replaced | Reconnected | Job


class Score(_Answer):
    """The result of an answer to a row of a data set."""

    score: float | None = None
    """None if the row or the cluster is at fault."""
    reason: str
    message: str | None = None
    job: str | None = None
    plain_assertions: bool = False
    isolated: bool | None = None


class BadRow(_Answer):
    fault: str
    """`unreadable`, `refused`, `broken` or `unpassable`."""
    message: str
    job: str | None = None
    error: dict[str, Any] | None = None


class Scores(_Answer):
    """The results of the answers to one row."""

    finished: bool
    scores: list[Score] = []
    passed: bool = False
    format: str | None = None
    ignored_columns: list[str] = []
    bad_row: BadRow | None = None
    doubt: str | None = None


@dataclass(frozen=True)
class Reward:
    """The score of an answer, and why it has it."""

    score: float | None
    """None if the row is bad."""
    reason: str
    """One of `rewards.REASONS`: the verdict of the first case that has failed, or why no job has judged the answer."""
    message: str | None = None
    job: str | None = None
    error: "QuorunError | None" = None
    """What is wrong with a bad row. Its `index` is that of the row."""
    plain_assertions: bool = False
    """Plain assertions have judged the answer."""
    isolated: bool | None = None
    """The tests ran in another process than the answer. None if no test says so."""
