"""Verification of the requests that a job's `callback` gets."""

import hmac
import re
import time

from .errors import WebhookError
from .results import Job


def verify_webhook(body: bytes | str, signature: str | None, secret: str, *, tolerance_s: float = 300) -> Job:
    """Checks the header `Quorun-Signature` against the raw body of a webhook, and returns its job."""
    if not secret:
        raise ValueError("the webhook's secret is empty")
    if not isinstance(body, bytes | bytearray | str):
        raise TypeError("pass the raw body of the request, not its parsed JSON")
    signed_at = re.search(r"(?:^|,)t=([0-9]{1,12})(?:,|$)", signature or "")
    digest = re.search(r"(?:^|,)v1=([0-9a-f]{64})(?:,|$)", signature or "")
    if not signed_at or not digest:
        raise WebhookError("the header Quorun-Signature is missing or malformed")

    content = body.encode() if isinstance(body, str) else body
    expected = hmac.new(secret.encode(), f"{signed_at[1]}.".encode() + content, "sha256")
    if not hmac.compare_digest(expected.hexdigest(), digest[1]):
        raise WebhookError("the signature does not match the body and the secret")
    if abs(time.time() - int(signed_at[1])) > tolerance_s:
        raise WebhookError(f"the signature's time is more than {tolerance_s:g} s from this clock")
    return Job.model_validate_json(content)
