"""Client for Quorun: `Client([url]).run("python", "print(6 * 7)").stdout`."""

from ._attachment import AsyncAttachment
from ._blocking import Attachment, Client, Session
from ._client import AsyncClient, AsyncSession
from .errors import AttemptError, BuildError, ClusterError, JobError, QuorunError, RequestError, RowError, ServiceError, WebhookError
from .options import Case, Limits, Signature, Submission
from .results import Build, CaseEnded, Environment, Event, Job, LogEntry, Output, Reconnected, Replaced, Run, StateChanged
from .webhooks import verify_webhook

__all__ = [
    "AsyncAttachment",
    "AsyncClient",
    "AsyncSession",
    "Attachment",
    "AttemptError",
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
    "Reconnected",
    "Replaced",
    "RequestError",
    "RowError",
    "Run",
    "ServiceError",
    "Session",
    "Signature",
    "StateChanged",
    "Submission",
    "WebhookError",
    "verify_webhook",
]
