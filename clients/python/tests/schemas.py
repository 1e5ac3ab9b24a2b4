"""Writes the schemas of an OpenAPI document as types of TypeScript."""

import json
from typing import Any


def schemas_of(document: dict[str, Any]) -> dict[str, Any]:
    """Returns the named schemas, and under the id of each operation that of its query."""
    schemas = dict(document["components"]["schemas"])
    for methods in document["paths"].values():
        for operation in methods.values():
            query = {field["name"]: field["schema"] for field in operation.get("parameters", []) if field.get("in") == "query"}
            schemas[operation["operationId"]] = {"type": "object", "properties": query}
    return schemas


def declarations(document: dict[str, Any]) -> str:
    return "".join(f"export type {name} = {type_of(schema)};\n" for name, schema in schemas_of(document).items())


def type_of(schema: dict[str, Any]) -> str:
    match schema:
        case {"$ref": str(path)}:
            return path.rpartition("/")[2]
        case {"enum": values}:
            return " | ".join(map(json.dumps, values))
        case {"oneOf": parts} | {"anyOf": parts}:
            return " | ".join(map(type_of, parts))
        case {"allOf": parts}:
            return " & ".join(f"({type_of(part)})" for part in parts)
        case {"type": list(names)}:
            return " | ".join(type_of(schema | {"type": name}) for name in names)
        case {"type": "array"}:
            return f"({type_of(schema['items'])})[]"
        case {"type": "object", "properties": fields}:
            return "{ " + "".join(f"{json.dumps(name)}: {type_of(field)}; " for name, field in fields.items()) + "}"
        case {"type": str(name)}:
            return {"integer": "number", "object": "Record<string, unknown>"}.get(name, name)
    return "unknown"
