"""Client for Quorun: `Client([url]).run("python", "print(6 * 7)").stdout`."""

from ._blocking import Client, Session
from ._client import AsyncClient, AsyncSession
from .errors import ClusterError, JobError, QuorunError, RequestError, RowError
from .options import Case, Limits, Submission
from .results import CaseEnded, Event, Job, Output, Replaced, Run, StateChanged

__all__ = [
    "AsyncClient",
    "AsyncSession",
    "Case",
    "CaseEnded",
    "Client",
    "ClusterError",
    "Event",
    "Job",
    "JobError",
    "Limits",
    "Output",
    "QuorunError",
    "Replaced",
    "RequestError",
    "RowError",
    "Run",
    "Session",
    "StateChanged",
    "Submission",
]
