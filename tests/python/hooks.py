"""Hooks that schemathesis loads at its start (SCHEMATHESIS_HOOKS)."""

from typing import Any

import schemathesis

# Longest time for which a request waits for jobs, in seconds. The API allows 300, with which a run takes an hour.
PATIENCE = 0.2

# Schemas with additional members: those of a problem depend on its type.
OPEN = {"Problem"}

# Schema of an event. Clients see the answer as text, but here each event in it is validated.
EVENT = {
    "type": "object",
    "required": ["event", "data"],
    "properties": {
        "event": {"enum": ["state", "output", "test", "replaced", "finished", "shown", "error"]},
        "id": {"type": "string", "pattern": "^[0-9]+-[0-9]+-[0-9]+(-[0-9]+)?(-end)?$"},
        "data": {"type": "string", "pattern": r"^\{.*\}$"},
    },
    "additionalProperties": False,
}


@schemathesis.hook
def before_load_schema(context: Any, raw_schema: dict[str, Any]) -> None:
    """Validates answers strictly: an undocumented field is a failure, too."""
    schemas = raw_schema["components"]["schemas"]
    # A run is a job with more fields, which a strict schema of jobs would refuse.
    job, (_, own) = schemas["Job"], schemas["SessionRun"]["allOf"]
    schemas["SessionRun"] = own | {
        "properties": job["properties"] | own["properties"],
        "required": job["required"] + own["required"],
    }
    for name, schema in schemas.items():
        if name not in OPEN and "properties" in schema:
            schema.setdefault("additionalProperties", False)
    events = raw_schema["paths"]["/v1/jobs/{id}/events"]["get"]["responses"]["200"]
    events["content"]["text/event-stream"]["schema"] = EVENT


@schemathesis.hook
def filter_failure(context: Any, failure: Any, case: Any, response: Any) -> bool:
    """Accepts one server error: the node executes nothing, so it rightly says that a session gets no container."""
    has_no_machine = response.status_code == 503 and b"the no-op executor has no sandboxes" in response.content
    return not (has_no_machine and failure.title == "Server error")


def _shorter(value: Any) -> Any:
    """Limits a number of seconds so that the run ends in time. Returns other values unchanged."""
    if isinstance(value, bool) or not isinstance(value, int | float):
        return value
    return min(value, PATIENCE)


@schemathesis.hook
def map_query(context: Any, query: Any) -> Any:
    if query and "wait" in query:
        query["wait"] = _shorter(query["wait"])
    return query


@schemathesis.hook
def map_body(context: Any, body: Any) -> Any:
    if isinstance(body, dict) and "timeout_s" in body:
        body["timeout_s"] = _shorter(body["timeout_s"])
    return body
