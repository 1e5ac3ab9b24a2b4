"""Compose files as one document, after their variables, `include`, `extends` and `profiles`.

Each file is brought into Compose's long syntax with absolute paths before it is merged with others.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml
from dotenv import dotenv_values

from .interpolation import interpolate

Section = dict[str, Any]

_REPLACED = {"command", "entrypoint", "test"}
"""Lists that a later file replaces. It appends to all others."""
_MAX_DEPTH = 32
"""Number of files or services that can refer to each other in a row."""


class _Loader(yaml.SafeLoader):
    """Reads scalars as texts, except null and YAML 1.2's booleans. PyYAML would change `no`, `0755` and `22:22`."""

    yaml_implicit_resolvers = {}  # noqa: RUF012


def _construct_replacement(loader: _Loader, node: Any) -> Section:
    """Returns a value with the tag `!reset` or `!override`, wrapped in a mapping of that tag."""
    if isinstance(node, yaml.ScalarNode):
        return {node.tag: loader.construct_scalar(node)}
    construct = loader.construct_mapping if isinstance(node, yaml.MappingNode) else loader.construct_sequence
    return {node.tag: construct(node, deep=True)}


_Loader.add_implicit_resolver("tag:yaml.org,2002:null", re.compile(r"(~|null|Null|NULL|)$"), None)
_Loader.add_implicit_resolver("tag:yaml.org,2002:bool", re.compile(r"(true|True|TRUE|false|False|FALSE)$"), None)
_Loader.add_implicit_resolver("tag:yaml.org,2002:merge", re.compile(r"<<$"), None)
_Loader.add_constructor("!reset", _construct_replacement)
_Loader.add_constructor("!override", _construct_replacement)


def _merge(earlier: Any, later: Any, key: str = "") -> Any:
    if isinstance(later, dict) and "!override" in later:
        return _merge(None, later["!override"])
    if isinstance(later, list) and isinstance(earlier, list) and key not in _REPLACED:
        return earlier + later
    if not isinstance(later, dict):
        return earlier if later is None else later

    merged = dict(earlier) if isinstance(earlier, dict) else {}
    for name, value in later.items():
        if isinstance(value, dict) and "!reset" in value:
            merged.pop(name, None)
        else:
            merged[name] = _merge(merged.get(name), value, name)
    return merged


def _as_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]


def _read_variables(file: Path) -> dict[str, str]:
    return {name: value for name, value in dotenv_values(file).items() if value is not None}


@dataclass(frozen=True)
class _Project:
    """What the paths and the variables of a file refer to."""

    folder: Path
    variables: Mapping[str, str]
    depth: int = 0

    def nested(self, folder: Path, defaults: Mapping[str, str]) -> "_Project":
        if self.depth == _MAX_DEPTH:
            raise ValueError("`include` or `extends` refers to itself")
        return _Project(folder, {**defaults, **self.variables}, self.depth + 1)

    def load(self, sources: Sequence[Path | Section]) -> Section:
        document: Section = {}
        for source in sources:
            file = self.read(source)
            services = {name: self.service(name, file["services"]) for name in file["services"]}
            document = _merge(document, file | {"services": services})

        for entry in document.pop("include", None) or []:
            self.include(entry if isinstance(entry, dict) else {"path": entry}, document)
        return document

    def read(self, source: Path | Section) -> Section:
        file = source
        if isinstance(source, Path):
            with source.open("rb") as stream:
                file = yaml.load(stream, _Loader) or {}
        if not isinstance(file, dict) or not isinstance(file.get("services") or {}, dict):
            raise ValueError(f"{source} is not a compose file")  # noqa: TRY004
        expanded: Section = interpolate(file, self.variables)
        return expanded | {"services": expanded.get("services") or {}}

    def include(self, entry: Section, document: Section) -> None:
        files = [self.folder / path for path in _as_list(entry["path"])]
        folder = self.folder / entry["project_directory"] if "project_directory" in entry else files[0].parent
        defaults: dict[str, str] = {}
        for path in _as_list(entry.get("env_file", folder / ".env")):
            defaults |= _read_variables(self.folder / path)
        included = self.nested(folder, defaults).load(files)

        for kind in ("services", "networks", "volumes"):
            document[kind] = document.get(kind) or {}
            for name, definition in (included.get(kind) or {}).items():
                if document[kind].setdefault(name, definition) != definition:
                    raise ValueError(f"include: {files[0]} has another definition of {kind}.{name}")

    def service(self, name: str, services: Section) -> Section:
        """Returns a service in the long syntax, merged with the one that it extends."""
        if name not in services or not isinstance(services[name] or {}, dict):
            raise ValueError(f"there is no definition of the service {name}")
        service = {key: self.expand(key, value) for key, value in (services[name] or {}).items()}
        if not (base := service.pop("extends", None)):
            return service

        project = self.nested((self.folder / base["file"]).parent if "file" in base else self.folder, {})
        if "file" in base:
            services = project.read(self.folder / base["file"])["services"]
        extended: Section = _merge(project.service(base["service"], services), service)
        return extended

    def expand(self, key: str, value: Any) -> Any:
        """Returns the long syntax of a service's key."""
        expanders: dict[str, Callable[[Any], Any]] = {
            "build": self.build,
            "depends_on": _by_name,
            "env_file": lambda files: [self.env_file(file) for file in _as_list(files)],
            "environment": self.pairs,
            "extends": lambda base: base if isinstance(base, dict) else {"service": base},
            "extra_hosts": _host_lines,
            "networks": _by_name,
            "tmpfs": _as_list,
            "volumes": lambda volumes: [self.volume(volume) for volume in _as_list(volumes)],
        }
        if value is None or key not in expanders or (isinstance(value, dict) and "!reset" in value):
            return value
        if isinstance(value, dict) and "!override" in value:
            return {"!override": expanders[key](value["!override"])}
        return expanders[key](value)

    def build(self, build: Any) -> Section:
        expanded = dict(build) if isinstance(build, dict) else {"context": build}
        if re.match(r"\w+://|git@", str(expanded.get("context"))):
            raise ValueError("Quorun does not support a URL as build.context")
        if expanded.get("context"):
            expanded["context"] = (self.folder / str(expanded["context"])).resolve()
        # It applies only if no file names a context.
        return expanded | {"default_context": self.folder.resolve(), "args": self.pairs(expanded.get("args") or {})}

    def env_file(self, file: Any) -> Section:
        expanded = file if isinstance(file, dict) else {"path": file}
        return expanded | {"path": self.folder / str(expanded.get("path"))}

    def pairs(self, pairs: Any) -> Section:
        """Gives each name without a value that of the variable, or leaves it out."""
        if not isinstance(pairs, dict):
            pairs = {name: value if equals else None for name, equals, value in (str(pair).partition("=") for pair in _as_list(pairs))}
        resolved = {name: self.variables.get(name) if value is None else value for name, value in pairs.items()}
        return {name: str(value).lower() if isinstance(value, bool) else value for name, value in resolved.items() if value is not None}

    def volume(self, volume: Any) -> Section:
        if not isinstance(volume, dict):
            source, colon, rest = str(volume).partition(":")
            target, _, options = rest.partition(":")
            volume = {
                "type": "bind" if colon and source.startswith((".", "/", "~")) else "volume",
                "source": source if colon else None,
                "target": target if colon else source,
                "read_only": "ro" in options.split(","),
                "volume": {"nocopy": "nocopy" in options.split(",")},
            }
        source = str(volume.get("source"))
        if volume.get("type") != "bind" or source.startswith("~"):
            return dict(volume)
        return {**volume, "source": str((self.folder / source).resolve()), "is_relative": not Path(source).is_absolute()}


def _by_name(entries: Any) -> Section:
    if isinstance(entries, dict):
        return {name: settings or {} for name, settings in entries.items()}
    return {str(name): {} for name in _as_list(entries)}


def _host_lines(hosts: Any) -> list[str]:
    if isinstance(hosts, dict):
        return [f"{name}={address}" for name, addresses in hosts.items() for address in _as_list(addresses)]
    return _as_list(hosts)


def load(sources: Sequence[Path | Section], folder: Path, variables: Mapping[str, str]) -> Section:
    """Merges files and parsed documents in their order. Their paths and their `.env` are in `folder`."""
    variables = {"COMPOSE_PROJECT_NAME": "quorun", **_read_variables(folder / ".env"), **variables}
    document = _Project(folder, variables).load(sources)

    profiles = set(variables.get("COMPOSE_PROFILES", "").split(","))
    for name, service in list(document["services"].items()):
        own = service.pop("profiles", None)
        if own and "*" not in profiles and profiles.isdisjoint(own):
            del document["services"][name]
    return document
