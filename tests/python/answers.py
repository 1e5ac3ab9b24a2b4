"""Validates answers against the schemas of an OpenAPI document.

Usage: answers.py URL FILE, where FILE has a list of pairs: the name of a schema, and an answer.
"""

import json
import sys
import urllib.request
from typing import Any

import jsonschema_rs

url, file = sys.argv[1:]
with urllib.request.urlopen(url) as response:
    document = json.load(response)
with open(file) as opened:
    answers = json.load(opened)

schemas = document["components"]["schemas"]
for name, schema in schemas.items():
    # A schema that extends another one has the fields of both.
    for part in schema.pop("allOf", []):
        fields = schemas[part["$ref"].rpartition("/")[2]] if "$ref" in part else part
        schema.setdefault("properties", {}).update(fields["properties"])
        schema.setdefault("required", []).extend(fields.get("required", []))
    # An undocumented field is an error, except in problems, whose members depend on their type.
    if name != "Problem" and "properties" in schema:
        schema.setdefault("additionalProperties", False)


def check(what: str, schema: dict[str, Any], value: Any) -> None:
    schema = {**schema, "components": document["components"]}
    validator = jsonschema_rs.Draft202012Validator(schema, validate_formats=True)
    for error in validator.iter_errors(value):
        sys.exit(f"{what}: {error}\n{json.dumps(value, indent=1)}")


# The examples in the document must match its schemas, too.
examples = 0
for item in document["paths"].values():
    for call in item.values():
        bodies = [("body", call["requestBody"])] if "requestBody" in call else []
        for where, body in bodies + list(call["responses"].items()):
            for content in body.get("content", {}).values():
                shown = [example["value"] for example in content.get("examples", {}).values()]
                if "example" in content:
                    shown.append(content["example"])
                for example in shown:
                    check(f"the example of {call['operationId']}, {where}", content["schema"], example)
                    examples += 1
if examples < 100:
    sys.exit(f"only {examples} examples")

seen: dict[str, set[str]] = {}
for name, answer in answers:
    check(name, {"$ref": f"#/components/schemas/{name}"}, answer)
    if isinstance(answer, dict):
        seen.setdefault(name, set()).update(key for key, value in answer.items() if value not in (None, [], {}))

# A field that no answer contains is not tested.
# `left_out` marks jobs that do not fit into a list, and `connections` needs a network.
elsewhere = {"connections", "left_out", "owner", "queue_position", "wait_estimate_ms"}
missing = set(schemas["Job"]["properties"]) - seen["Job"] - elsewhere
if missing:
    sys.exit(f"no answer had {sorted(missing)}")
print(f"{len(answers)} answers")
