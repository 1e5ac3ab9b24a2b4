from pathlib import Path

import pytest
import yaml

from quorun._compose import ServicePlan, plan_service
from quorun._interpolation import interpolate


def plan(folder: Path, service: str, rest: str = "") -> ServicePlan:
    return plan_service(yaml.safe_load(f"services: {{default: {{{service}}}}}\n{rest}"), folder, {"SET": "value"})


def test_variables_are_interpolated() -> None:
    text = "$A ${A}b $$A ${E-x}|${E:-x} ${U:-${V:-$A}} ${E+y}|${E:+y} $U| 5$ {}"
    assert interpolate({"$A": [text, 1]}, {"A": "$a", "E": ""}) == {"$A": ["$a $ab $A |x $a y| | 5$ {}", 1]}


def test_variables_have_the_order_of_compose(tmp_path: Path) -> None:
    (tmp_path / ".env").write_text("SET=hidden\nTAG=1")
    (tmp_path / "more").write_text("A=file\nB=file")
    service = plan(tmp_path, "image: 'x:$TAG', env_file: more, environment: {B: true, C: 3, SET: null, UNSET: null}")
    assert service.environment["dockerfile"] == "FROM x:1"
    assert service.session["env"] == {"A": "file", "B": "true", "C": "3", "SET": "value"}
    assert plan(tmp_path, "image: x, environment: [A=b=c, E=, SET]").session["env"] == {"A": "b=c", "E": "", "SET": "value"}


@pytest.mark.parametrize("setting", ["hostname: db", "restart: always", "shm_size: 2g", "ulimits: {stack: -1}"])
def test_key_that_can_change_a_score_is_ignored_only_by_name(tmp_path: Path, setting: str) -> None:
    key = setting.partition(":")[0]
    with pytest.raises(ValueError, match=rf"ignore: \[{key}\]"):
        plan(tmp_path, f"image: x, mem_limit: 3g, {setting}")
    assert plan(tmp_path, f"image: x, {setting}, x-quorun: {{ignore: [{key}]}}").ignored == []


def test_settings_that_a_session_has_anyway_pass(tmp_path: Path) -> None:
    assert plan(tmp_path, "image: x, restart: 'no', shm_size: 1g, mem_limit: 2g").ignored == []


def test_limits_are_converted(tmp_path: Path) -> None:
    service = plan(tmp_path, "image: x, mem_limit: 0.5gb, deploy: {resources: {limits: {cpus: '2'}}}, ports: [80], init: true")
    assert (service.session["limits"], service.ignored) == ({"memory_kb": 524288, "cpus": 2}, ["ports"])


def test_closed_networks_stay_closed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORUN_SESSION_NETWORK", "packages.example")
    assert plan(tmp_path, "image: x").session["network"] == ["packages.example"]
    assert plan(tmp_path, "image: x, network_mode: none").session["network"] == []
    assert plan(tmp_path, "image: x", "networks: {default: {internal: true}}").session["network"] == []


@pytest.mark.parametrize(
    ("service", "rest", "message"),
    [
        ("image: x}, db: {image: y", "", r"several services \(default, db\)"),
        ("image: x", "include: [db.yaml]", "several services"),
        ("image: x, privileged: true, volumes: ['.:/app']", "", "does not support privileged, volumes"),
        ("image: x, deploy: {resources: {reservations: {devices: [{count: 1}]}}}", "", "does not support devices"),
        ("image: x, network_mode: host", "", "does not support network_mode: host"),
        ("image: x, mem_limit: much", "", "much is not a size"),
        ("image: x, x-quorun: {servers: {redy: x}}", "", "redy"),
        ("image: '${TAG:?name it}'", "", "TAG is required: name it"),
        ("image: '${TAG'", "", "no closing brace"),
        ("init: true", "", "neither `image` nor `build`"),
    ],
)
def test_refusal_names_its_cause(tmp_path: Path, service: str, rest: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        plan(tmp_path, service, rest)
