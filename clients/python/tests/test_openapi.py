"""The clients' calls and Python's types against the node's OpenAPI document. types.test.ts checks TypeScript's types."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from pydantic import TypeAdapter
from schemas import schemas_of
from servers import Cluster

from quorun import AsyncAttachment, AsyncClient, AsyncSession, Attachment, Client, Session, options, results

Schema = dict[str, Any]

# Each type with its schema, and the fields that only one of them has.
REQUESTS: list[tuple[type, str, str]] = [
    (options.Submission, "Submission", ".idempotency_key"),
    (options.ProblemOptions, "ProblemContent", ""),
    (options.ScoreOptions, "ScoreRequest", ".row .row_sha256 .answers"),
    (options.SessionOptions, "NewSession", ""),
    (options.SessionUpdate, "SessionChange", ""),
    (options.RunOptions, "NewRun", ".code .command"),
    (options.EnvironmentOptions, "NewEnvironment", ".dockerfile_path"),
    (options.TokenOptions, "NewToken", ""),
    (options.RotationOptions, "TokenRotation", ""),
    (options.TemporaryTokenOptions, "NewTemporaryToken", ""),
]
QUERIES: dict[type, str] = {
    options.JobFilter: "list_jobs",
    options.SessionFilter: "list_sessions",
    options.ProblemFilter: "list_problems",
    options.FileFilter: "list_files",
    options.TokenFilter: "list_tokens",
    options.ResultFilter: "get_results",
    options.SubmissionFilter: "list_submissions",
    options.UsageFilter: "get_usage",
}
RESPONSES: dict[type, str] = {
    results.Job: "Job",
    results.Run: "SessionRun",
    results.SessionInfo: "Session",
    results.SessionFile: "SessionFile",
    results.SessionProcess: "SessionProcess",
    results.PathEntry: "PathEntry",
    results.ChangedPath: "ChangedPath",
    results.Problem: "StoredProblem",
    results.Scores: "Scores",
    results.Starters: "Starters",
    results.Results: "Results",
    results.SubmissionRecord: "SubmissionRecord",
    results.Environment: "Environment",
    results.Language: "Language",
    results.StoredFile: "StoredFile",
    results.CreatedToken: "Token",
    results.TemporaryToken: "TemporaryToken",
    results.RemovedEndUser: "RemovedEndUser",
    results.Usage: "Usage",
    results.StateChanged: "StateEvent",
    results.Output: "OutputEvent",
    results.Replaced: "ReplacedEvent",
}

WITHOUT_CALL = re.compile(
    r"/v1/(cluster.*|rejudgings.*|queue|token|files/missing|languages/.*|jobs/(batch|wait|cancel)|.*/(callback|attempts|archive|interrupt|tunnel/.*))"
)
"""Endpoints that are left to `request`."""
CALLS = {
    "/v1/jobs": "submit job jobs cancel",
    "/v1/jobs/events": "stream",
    "/v1/jobs/attach": "attach",
    "/v1/languages": "languages",
    "/v1/files": "upload download files delete_file",
    "/v1/files/batch": "upload_many",
    "/v1/problems": "put_problem edit_problem problem problems delete_problem",
    "/v1/results": "results",
    "/v1/submissions": "submissions submission delete_submission",
    "/v1/scores": "score",
    "/v1/starters": "starters",
    "/v1/environments": "build_environment environment environments delete_environment",
    "/v1/environments/builds": "environment_build",
    "/v1/tokens": "create_token token tokens revoke_token",
    "/v1/tokens/rotate": "rotate_token",
    "/v1/tokens/temporary": "create_temporary_token",
    "/v1/end-users": "delete_end_user",
    "/v1/usage": "usage",
    "/v1/sessions": "session sessions info update delete",
    "/v1/sessions/runs": "run command",
    "/v1/sessions/runs/stdout": "output",
    "/v1/sessions/runs/stderr": "output",
    "/v1/sessions/processes": "processes kill",
    "/v1/sessions/root": "entries read write remove",
    "/v1/sessions/files": "files read write remove",
    "/v1/sessions/fork": "fork",
    "/v1/sessions/rewind": "rewind",
    "/v1/sessions/diff": "diff",
}
"""Calls by endpoint, without the parameters of its path."""


@dataclass
class Side:
    """A schema, with the definitions that its references name."""

    schema: Schema
    definitions: Schema

    @classmethod
    def of(cls, kind: type) -> "Side":
        schema = TypeAdapter(kind).json_schema()
        return cls(schema, schema.get("$defs", {}))

    def at(self, schema: object) -> "Side":
        return Side(schema if isinstance(schema, dict) else {}, self.definitions)

    def forms(self) -> list[Schema]:
        """Returns its alternatives, each with at most one type."""
        match self.schema:
            case {"$ref": path}:
                return self.at(self.definitions[path.rpartition("/")[2]]).forms()
            case {"oneOf": parts} | {"anyOf": parts}:
                return [form for part in parts for form in self.at(part).forms()]
            case {"allOf": parts}:
                fields = [field for part in parts for field in self.at(part).forms()[0]["properties"].items()]
                return [{"type": "object", "properties": dict(fields)}]
            case {"type": list(names)}:
                return [self.schema | {"type": name} for name in names]
            case {"const": value}:
                return [self.schema | {"enum": [value]}]
        return [self.schema]


def differences(sent: Side, received: Side, path: str = "") -> Iterator[str]:
    """Yields the paths of the fields that only one side has, or whose value the receiver does not accept."""
    accepted = {form.get("type"): form for form in received.forms()}
    for form in sent.forms():
        if "type" not in form or None in accepted:
            continue
        other = accepted.get(form["type"])
        if other is None or ("enum" in other and set(form.get("enum", [])) != set(other["enum"])):
            yield path
        elif form["type"] == "array":
            yield from differences(sent.at(form["items"]), received.at(other["items"]), f"{path}[]")
        elif "properties" in form and "properties" in other:
            yield from (f"{path}.{name}" for name in form["properties"].keys() ^ other["properties"].keys())
            for name in form["properties"].keys() & other["properties"].keys():
                yield from differences(sent.at(form["properties"][name]), received.at(other["properties"][name]), f"{path}.{name}")
        elif form["type"] == "object":
            for value in form.get("properties", {"": form.get("additionalProperties")}).values():
                yield from differences(sent.at(value), received.at(other.get("additionalProperties")), f"{path}.*")


@pytest.fixture(scope="module")
def document(nodes: Cluster) -> Any:
    nodes.start_missing()
    return Client().request("GET", "/openapi.json")


def api(document: Schema, name: str) -> Side:
    schemas = schemas_of(document)
    return Side(schemas[name], schemas)


def test_comparison_finds_each_kind_of_difference() -> None:
    def record(**fields: Schema) -> Schema:
        return {"type": "object", "properties": fields}

    text = {"type": "string"}
    sent = record(a={"type": "array", "items": record(missing=text)}, b={"type": ["string", "null"]}, c=text | {"const": "x"}, d=text)
    received = record(a={"type": "array", "items": record(surplus=text)}, b=text, c=text | {"const": "y"}, d=text)
    assert set(differences(Side(sent, {}), Side(received, {}))) == {".a[].missing", ".a[].surplus", ".b", ".c"}


@pytest.mark.parametrize(("kind", "name", "own"), REQUESTS)
def test_request_has_the_fields_of_the_api(document: Schema, kind: type, name: str, own: str) -> None:
    # A case has the type `Limits`, of which it takes only a part.
    unused = options.Limits.__annotations__.keys() - api(document, "TestLimits").schema["properties"].keys()
    found = set(differences(Side.of(kind), api(document, name)))
    assert found - {f".tests[].limits.{limit}" for limit in unused} == set(own.split())


@pytest.mark.parametrize(("kind", "operation"), QUERIES.items())
def test_filter_has_the_parameters_of_the_api(document: Schema, kind: type, operation: str) -> None:
    names = {name.removesuffix("_") for name in kind.__annotations__}
    assert names ^ api(document, operation).schema["properties"].keys() <= {"cursor", "limit", "consistency", "format"}


@pytest.mark.parametrize(("kind", "name"), RESPONSES.items())
def test_response_has_the_fields_of_the_api(document: Schema, kind: type, name: str) -> None:
    # The document lets these be null, but nodes leave them out.
    assert set(differences(api(document, name), Side.of(kind))) <= {".builds[].log", ".builds[].warnings"}


def calls_of(kind: type) -> set[str]:
    return {name for name in dir(kind) if not name.startswith("_")}


def test_every_endpoint_has_a_call(document: Schema) -> None:
    paths = [path for path in document["paths"] if path.startswith("/v1/") and not WITHOUT_CALL.fullmatch(path)]
    assert {re.sub(r"/\{\w+\}", "", path) for path in paths} == CALLS.keys()
    assert set(" ".join(CALLS.values()).split()) <= calls_of(Client) | calls_of(Session)


@pytest.mark.parametrize(("blocking", "asynchronous"), [(Client, AsyncClient), (Session, AsyncSession), (Attachment, AsyncAttachment)])
def test_all_clients_have_the_same_calls(blocking: type, asynchronous: type) -> None:
    declarations = Path(f"release/node_modules/quorun/dist/{blocking.__name__.lower()}.d.ts").read_text()
    typescript = set(re.findall(r"^    (\w+)[(<]", declarations, re.MULTILINE)) - {"constructor"}
    assert calls_of(blocking) == calls_of(asynchronous) == {re.sub("([A-Z])", r"_\1", name).lower() for name in typescript}


def test_changed_path_is_a_session_file() -> None:
    fields = {"path": "a", "size": 1, "change": "added", "type": "file", "mode": "644"}
    changed = results.ChangedPath.model_validate(fields)
    assert isinstance(changed, results.SessionFile) and changed.model_dump() == fields
