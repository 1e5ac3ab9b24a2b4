"""Fields of requests. They have the names of the HTTP API, and `/docs` on each node explains them."""

from collections.abc import Mapping, Sequence
from datetime import date
from pathlib import Path
from typing import Any, Literal

from typing_extensions import Required, TypedDict

Priority = Literal["high", "normal", "low"]
Scope = Literal["jobs", "sessions", "problems", "files", "environments"]


class Limits(TypedDict, total=False):
    cpu_ms: int
    wall_ms: int
    memory_kb: int
    processes: int
    output_kb: int
    open_files: int
    file_kb: int
    stack_kb: int
    disk_mb: int
    cpus: float


class File(TypedDict, total=False):
    """A file with its content, or with the hash that `upload` has returned."""

    name: Required[str]
    content: str
    content_base64: str
    sha256: str
    executable: bool


class _Input(TypedDict, total=False):
    stdin: str
    stdin_base64: str
    stdin_sha256: str
    args: Sequence[str]
    files: Sequence[File]


class Case(_Input, total=False):
    """A test case: `stdin` and `expected`, `arguments` and `returns`, or an `assertion`."""

    name: str
    expected: str
    expected_base64: str
    expected_sha256: str
    arguments: Sequence[Any]
    returns: Any
    assertion: str
    weight: int
    hidden: bool
    shared: bool
    group: str
    limits: Limits
    checker_args: Sequence[str]
    input_file: str
    output_file: str


class CustomCase(TypedDict, total=False):
    """Input with which a learner tries a program."""

    arguments: Sequence[Any]
    returns: Any
    stdin: str
    expected: str


class Column(TypedDict):
    name: str
    type: str


class Parameter(Column, total=False):
    node_of: str
    tail_of: str
    passed: bool


class Method(TypedDict, total=False):
    name: Required[str]
    parameters: Sequence[Parameter]
    returns: str


class Table(TypedDict):
    name: str
    columns: Sequence[Column]


Signature = TypedDict(
    "Signature",
    {
        "name": str,
        "parameters": Sequence[Parameter],
        "returns": str,
        "returns_node_of": str,
        "returns_copy_of": str,
        "returns_length": bool,
        "class": str,
        "constructor": Sequence[Parameter],
        "methods": Sequence[Method],
        "round_trip": bool,
        "tables": Sequence[Table],
        "columns": Sequence[Column],
    },
    total=False,
)
"""A function, a class with `methods`, or an SQL problem with `tables`."""


class Terminal(TypedDict):
    rows: int
    columns: int


class _Judging(TypedDict, total=False):
    tests: Sequence[Case]
    function: str
    signature: Signature
    result_argument: int
    setup: str
    tolerance: float
    any_order: bool
    any_order_depths: Sequence[int]
    share_process: bool
    reuse_runtime: bool
    plain_assertions: bool
    isolate_tests: bool
    unit_tests: Mapping[str, Any]
    stop_on_failure: bool
    accept_any_output: bool
    checker: Literal["lines", "exact", "tokens", "floats", "contains", "substring", "regex"] | Mapping[str, Any]
    interactor: Mapping[str, Any]
    groups: Sequence[Mapping[str, Any]]
    passes: int
    parallel: int
    limits: Limits
    requires: Sequence[str]
    environment: str


class JobOptions(_Input, _Judging, total=False):
    idempotency_key: str
    entrypoint: str
    problem: str
    samples_only: bool
    custom_tests: Sequence[CustomCase]
    interactive: bool
    terminal: Terminal
    outputs: Sequence[str]
    compile_args: Sequence[str]
    commands: Mapping[str, Sequence[str]]
    env: Mapping[str, str]
    network: Sequence[str]
    labels: Sequence[str]
    end_user: str
    isolation_key: str
    retention_s: int
    priority: Priority
    callback: Mapping[str, Any]
    fresh_interpreter: bool


class Submission(JobOptions, total=False):
    """The arguments of `run`, for one job of a batch."""

    language: Required[str]
    source: str


class ScoreOptions(TypedDict, total=False):
    kind: Literal["solution", "completion", "reference", "check"]
    language: str
    markdown: bool
    binary: bool
    lenient: bool
    trust_tests: bool
    passed_before: bool
    job: Mapping[str, Any]


class ProblemOptions(_Judging, total=False):
    title: str
    labels: Sequence[str]
    statement: str
    statement_format: str
    pictures: Sequence[File]
    starter: Sequence[File]
    shared_with: Sequence[str]
    grader: Mapping[str, Any]
    feedback: Literal["first_failure"]
    time_factors: Mapping[str, float]
    compile_args: Sequence[str] | Mapping[str, Sequence[str]]
    solution: Mapping[str, Any]
    keep_solution: bool
    keep_programs: bool
    fill_expected: bool
    starter_may_pass: bool
    source_kb: int
    languages: Sequence[str]
    included: Mapping[str, Any]
    answers: bool


class _SessionOrRun(TypedDict, total=False):
    language: str
    files: Sequence[File]
    limits: Limits
    env: Mapping[str, str]
    user: str
    cwd: str


class SessionChange(TypedDict, total=False):
    ttl_s: int
    idle_s: int
    sudo: bool
    ready: str
    ready_timeout_s: int
    network: Sequence[str]
    links: Mapping[str, str]
    """Ids of other sessions, by the host names that lead to them. An update replaces all."""


class SessionUpdate(SessionChange, total=False):
    start: Sequence[str]
    """Commands for the next restore. They do not start now."""


class SessionOptions(_SessionOrRun, SessionChange, total=False):
    image: str
    environment: str
    start: Sequence[str]
    entrypoint: bool
    permissions: Literal["image"]
    end_user: str
    labels: Sequence[str]


class BuildStep(TypedDict, total=False):
    """A step with one of `run`, `copy`, `env` and `workdir`, or with `user` alone."""

    run: str
    copy: str
    to: str
    mode: str
    env: Mapping[str, str]
    workdir: str
    user: str


class EnvironmentOptions(TypedDict, total=False):
    dockerfile: str
    """Text of a Dockerfile."""
    dockerfile_path: str | Path
    """Its file instead, relative to the directory."""
    args: Mapping[str, str]
    target: str
    image: str
    environment: str
    session: str
    run: int
    steps: Sequence[BuildStep]
    files: Sequence[File]
    context: str
    cache: bool
    network: Sequence[str]
    limits: Limits
    start: Sequence[str]
    ready: str
    ready_timeout_s: int


class RunOptions(_SessionOrRun, total=False):
    context: str
    stdin: str
    repeat: bool
    background: bool
    on_output_limit: Literal["kill", "truncate"]
    interactive: bool
    terminal: Terminal


class ResultFilter(TypedDict, total=False):
    problem: str | Sequence[str]
    end_user: str
    submitted_after: str
    submitted_before: str


class SubmissionFilter(ResultFilter, total=False):
    outdated: bool
    """Selects by whether what judges the problem has changed since the result."""
    verdict: str | Sequence[str]
    language: str | Sequence[str]
    owner: str | Sequence[str]
    label: str | Sequence[str]
    order: Literal["newest", "oldest"]
    limit: int
    """Number of items after which the list ends."""


class JobFilter(ResultFilter, total=False):
    state: str | Sequence[str]
    verdict: str | Sequence[str]
    language: str | Sequence[str]
    owner: str | Sequence[str]
    label: str | Sequence[str]
    node: int | Sequence[int]
    priority: Priority | Sequence[Priority]
    order: Literal["newest", "oldest"]
    include: Sequence[Literal["source", "tests", "output", "submission"]]
    limit: int
    """Number of jobs after which the list ends."""


class SessionFilter(TypedDict, total=False):
    end_user: str


class ProblemFilter(TypedDict, total=False):
    label: str | Sequence[str]
    """Labels that a problem must all have."""
    search: str
    """Words that its title or name must all contain."""


class FileFilter(TypedDict, total=False):
    created_after: str
    created_before: str
    min_size: int


class UsageFilter(TypedDict, total=False):
    from_: date | str
    """First day in UTC."""
    to: date | str
    """Last day in UTC."""
    owner: str
    end_user: str
    group_by: Sequence[Literal["owner", "end_user", "day"]]


class RateLimits(TypedDict, total=False):
    max_jobs: int
    requests_per_s: int
    burst: int


class TokenOptions(RateLimits, total=False):
    name: Required[str]
    """The token's owner."""
    role: Required[Literal["read", "submit", "admin"]]
    scopes: Sequence[Scope]
    expires_in_s: int
    description: str
    queue_percent: int
    max_priority: Priority
    inherits: bool
    root: bool
    requires: Sequence[str]
    end_user_limits: RateLimits


class TokenFilter(TypedDict, total=False):
    name: str


class RotationOptions(TypedDict, total=False):
    grace_s: int
    """Time for which the old token stays valid."""
    expires_in_s: int


class TemporaryTokenOptions(RateLimits, total=False):
    end_user: Required[str]
    expires_in_s: int
    scopes: Sequence[Scope]
    problems: Sequence[str]
    problem_labels: Sequence[str]
    """Labels that a problem must all have, such as `published`."""
    languages: Sequence[str]
    environments: Sequence[str]
    limits: Limits
    """Highest limits that its jobs and sessions can request."""
