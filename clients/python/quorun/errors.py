"""Exceptions. A program that fails is a result, and raises none of them."""

from typing import Any

from .results import Build, Job


class QuorunError(Exception):
    """Base class of the exceptions of this package."""

    index: int | None = None
    """Position of the submission, if it is part of a batch."""

    def __str__(self) -> str:
        # Subclasses have further `args`, so that they can be pickled by a trainer's workers.
        return ("" if self.index is None else f"submission {self.index}: ") + str(self.args[0])


class RequestError(QuorunError):
    """The cluster has rejected a request. Repeating it will fail again."""

    def __init__(self, message: str, status: int, document: dict[str, Any]) -> None:
        super().__init__(message, status, document)
        self.status = status
        self.type: str = document.get("type", "").removeprefix("urn:quorun:error:")
        self.field: str | None = document.get("field")
        self.limit: Any = document.get("limit")
        """The bound that the field misses, if there is one."""


class RowError(QuorunError, ValueError):
    """The tests in a row of a data set cannot be read or sent."""


class BuildError(QuorunError):
    """The build of an environment has failed. Its `build` has the log."""

    def __init__(self, message: str, build: Build) -> None:
        super().__init__(message, build)
        self.build = build


class ClusterError(QuorunError):
    """The cluster has given no result. This says nothing about the program."""


class JobError(ClusterError):
    """A job was cancelled, has ended with `internal_error`, or has not finished in time."""

    def __init__(self, message: str, job: Job) -> None:
        super().__init__(message, job)
        self.job = job


class AttemptError(ClusterError):
    """An attempt at a benchmark's task has failed after the cluster has hindered it, so it has no score."""


class ServiceError(QuorunError):
    """A service of a benchmark's task has not started."""


class WebhookError(QuorunError):
    """A webhook's signature is missing, wrong or too old."""


def require_verdict(job: Job) -> Job:
    """Raises if a finished job says nothing about its program. Invalid custom input is a result."""
    if job.cause is not None and job.cause.reason == "invalid_input":
        return job
    if job.verdict in ("internal_error", "cancelled"):
        raise JobError(f"job {job.id} has the verdict {job.verdict}" + (f": {job.message}" if job.message else ""), job)
    return job
