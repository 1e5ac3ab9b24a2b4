"""Client for Quorun: `Client([url]).run("python", "print(6 * 7)").stdout`."""

from ._blocking import Client, Session
from ._client import AsyncClient, AsyncSession
from .errors import BuildError, ClusterError, JobError, QuorunError, RequestError, RowError
from .options import Case, Limits, Signature, Submission
from .results import Build, CaseEnded, Environment, Event, Job, LogEntry, Output, Replaced, Run, StateChanged

__all__ = [
    "AsyncClient",
    "AsyncSession",
    "Build",
    "BuildError",
    "Case",
    "CaseEnded",
    "Client",
    "ClusterError",
    "Environment",
    "Event",
    "Job",
    "JobError",
    "Limits",
    "LogEntry",
    "Output",
    "QuorunError",
    "Replaced",
    "RequestError",
    "RowError",
    "Run",
    "Session",
    "Signature",
    "StateChanged",
    "Submission",
]
