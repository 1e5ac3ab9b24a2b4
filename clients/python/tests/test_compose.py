from pathlib import Path

import pytest
import yaml

from quorun._compose.files import load
from quorun._compose.interpolation import interpolate
from quorun._compose.plan import plan_services
from quorun._tasks.plan import Mount, ServicePlan

INTERNET = ["packages.example"]


def plan_all(folder: Path, *texts: str) -> dict[str, ServicePlan]:
    files = [folder / f"compose{number}.yaml" for number in range(len(texts))]
    for file, text in zip(files, texts, strict=True):
        file.write_text(text)
    return {plan.name: plan for plan in plan_services(load(files, folder, {"SET": "value"}), folder, INTERNET)}


def plan(folder: Path, service: str, rest: str = "") -> ServicePlan:
    return plan_all(folder, f"services: {{default: {{{service}}}}}\n{rest}")["default"]


def test_variables_are_interpolated() -> None:
    text = "$A ${A}b $$A ${E-x}|${E:-x} ${U:-${V:-$A}} ${E+y}|${E:+y} $U| 5$ {}"
    assert interpolate({"$A": [text, 1]}, {"A": "$a", "E": ""}) == {"$A": ["$a $ab $A |x $a y| | 5$ {}", 1]}


def test_variables_have_the_order_of_compose(tmp_path: Path) -> None:
    (tmp_path / ".env").write_text("SET=hidden\nTAG=1")
    (tmp_path / "more").write_text("A=file\nB=file")
    service = plan(tmp_path, "image: 'x:$TAG', env_file: more, environment: {B: true, C: 3, SET: null, UNSET: null}")
    assert service.recipe.options["dockerfile"] == "FROM x:1"
    assert service.env == {"A": "file", "B": "true", "C": "3", "SET": "value"}
    assert plan(tmp_path, "image: x, environment: [A=b=c, E=, SET]").env == {"A": "b=c", "E": "", "SET": "value"}


def test_scalars_keep_their_spelling(tmp_path: Path) -> None:
    service = plan(tmp_path, "image: x, restart: no, environment: {A: yes, B: 0755, C: 22:22, D: 2020-01-01}")
    assert service.env == {"A": "yes", "B": "0755", "C": "22:22", "D": "2020-01-01"}


@pytest.mark.parametrize("setting", ["hostname: db", "shm_size: 2g", "ulimits: {stack: -1}", "cap_add: [SYS_PTRACE]"])
def test_key_that_can_change_a_score_is_ignored_only_by_name(tmp_path: Path, setting: str) -> None:
    key = setting.partition(":")[0]
    with pytest.raises(ValueError, match=rf"ignore: \[{key}\]"):
        plan(tmp_path, f"image: x, mem_limit: 3g, {setting}")
    assert plan(tmp_path, f"image: x, mem_limit: 3g, {setting}, x-quorun: {{ignore: [{key}]}}").warnings == []


def test_settings_that_a_session_has_anyway_pass(tmp_path: Path) -> None:
    assert plan(tmp_path, "image: x, restart: 'no', shm_size: 1g, mem_limit: 2g, cap_add: [KILL], privileged: false").warnings == []
    assert plan(tmp_path, "image: x, shm_size: 1g").least_memory_kb == 2 << 20


def test_harmless_keys_are_taken_with_a_warning(tmp_path: Path) -> None:
    service = plan(tmp_path, "image: x, cpuset: '0', runtime: runc, ports: [80], init: true")
    assert service.warnings == [f"`{key}` has no effect" for key in ("cpuset", "ports", "runtime")]


def test_limits_are_converted_and_spare_the_build(tmp_path: Path) -> None:
    service = plan(tmp_path, "image: x, mem_limit: 0.5gb, deploy: {resources: {limits: {cpus: '2'}}}")
    assert service.terms.limits == {"memory_kb": 524288, "cpus": 2}
    assert "limits" not in service.recipe.options


def test_empty_entrypoint_removes_that_of_the_image(tmp_path: Path) -> None:
    dockerfile = plan(tmp_path, "image: x, entrypoint: [''], command: sleep 1").recipe.options["dockerfile"]
    assert dockerfile == 'FROM x\nENTRYPOINT []\nCMD []\nCMD ["sleep", "1"]'


def test_closed_networks_stay_closed(tmp_path: Path) -> None:
    assert plan(tmp_path, "image: x").network == INTERNET
    for closed in plan(tmp_path, "image: x, network_mode: none"), plan(tmp_path, "image: x", "networks: {default: {internal: true}}"):
        assert (closed.network, closed.terms.has_internet) == ([], False)


def test_names_resolve_within_networks(tmp_path: Path) -> None:
    text = """
        services:
          db: {image: x, container_name: Store, networks: {back: {aliases: [sql]}, admin: {aliases: [hidden]}}}
          web: {image: x, networks: [front, back], links: ['db:data']}
          agent: {image: x, networks: [front], x-default: true}
          alone: {image: x, network_mode: none}
        networks: {front: , back: {internal: true}, admin: {internal: true}}
    """
    plans = plan_all(tmp_path, text)
    assert [name for name, plan in plans.items() if plan.is_primary] == list(plans)[:1] == ["agent"]
    assert plans["agent"].links == {"agent": "agent", "web": "web"}
    assert plans["web"].links == {"agent": "agent", "web": "web", "db": "db", "store": "db", "sql": "db", "data": "db"}
    assert plans["web"].depends_on == {"db": "service_started"}
    assert plans["alone"].links == {}
    assert [name for name, plan in plans.items() if plan.network] == ["agent", "web"]


def test_later_file_is_merged(tmp_path: Path) -> None:
    (tmp_path / "app").mkdir()
    (tmp_path / "app/Other").write_text("FROM x")
    first = "services: {default: {build: app, command: [a, b], environment: [A=1, B=1], extra_hosts: ['a:::1'], tmpfs: /a, user: u}}"
    second = """
        services:
          default:
            build: {dockerfile: Other}
            command: [c]
            environment: {B: 2}
            extra_hosts: {b: 10.0.0.1, host.example: host-gateway}
            tmpfs: !override [/b]
            user: !reset null
    """
    service = plan_all(tmp_path, first, second)["default"]
    assert (service.recipe.context, service.recipe.options["dockerfile"]) == (tmp_path / "app", 'FROM x\nCMD ["c"]')
    assert service.env == {"A": "1", "B": "2"}
    assert service.host_lines == ["::1 a", "10.0.0.1 b"] and "host.example" in service.warnings[0]
    assert service.mounts == [Mount("/b", "temporary")]


def test_other_files_have_their_own_directory(tmp_path: Path) -> None:
    (tmp_path / "servers").mkdir()
    (tmp_path / "servers/.env").write_text("WORD=own\nSET=hidden")
    (tmp_path / "servers/Dockerfile").write_text("FROM x")
    (tmp_path / "servers/compose.yaml").write_text("services: {db: {build: ., image: built, environment: ['A=$WORD $SET']}}")
    text = """
        include: [servers/compose.yaml]
        services:
          default: {image: built, depends_on: {db: {condition: service_healthy}, debug: {condition: service_started, required: false}}}
          copy: {extends: {file: servers/compose.yaml, service: db}, user: u}
          debug: {image: x, privileged: true, profiles: [debug]}
    """
    plans = plan_all(tmp_path, text)
    assert {name: plan.recipe.context for name, plan in plans.items()} == dict.fromkeys(["default", "copy", "db"], tmp_path / "servers")
    assert plans["db"].env == {"A": "own value"}
    assert plans["default"].depends_on == {"db": "service_healthy"}


def test_volumes_become_directories_and_copies(tmp_path: Path) -> None:
    (tmp_path / "app").mkdir()
    service = plan(tmp_path, f"image: x, volumes: [/app/secret, '{tmp_path}/app:/app:ro', 'data:/data', './missing:/new']")
    expected = [Mount("/app", "copy", tmp_path / "app"), Mount("/app/secret", "empty"), Mount("/data", "directory"), Mount("/new", "empty")]
    assert service.mounts == expected
    assert plan(tmp_path, "image: x, volumes: ['./app:/a:ro']}, db: {image: x, volumes: ['./app:/b:ro']").mounts


def test_files_that_two_services_mount_are_watched(tmp_path: Path) -> None:
    (tmp_path / "init").mkdir()
    (tmp_path / "init/tables.sql").touch()
    plans = plan_all(tmp_path, "services: {default: {image: x, volumes: ['./:/app']}, db: {image: x, volumes: ['./init:/init']}}")
    assert [plan.shared_paths for plan in plans.values()] == [{"/app/init": "db"}, {"/init": "default"}]


def test_healthcheck_has_only_what_the_file_sets(tmp_path: Path) -> None:
    assert plan(tmp_path, "image: x, healthcheck: {interval: 1m30s}").healthcheck == {"interval_s": 90}
    assert plan(tmp_path, "image: x, healthcheck: {test: a b}").healthcheck == {"test": ["CMD-SHELL", "a b"]}
    assert plan(tmp_path, "image: x, healthcheck: {disable: true}").healthcheck == {"test": ["NONE"]}


def test_malformed_file_is_named(tmp_path: Path) -> None:
    with pytest.raises(yaml.YAMLError, match="compose0.yaml"):
        plan(tmp_path, "image: [x")


@pytest.mark.parametrize(
    ("service", "rest", "message"),
    [
        ("image: x, privileged: true, devices: [/dev/kvm]", "", "does not support devices, privileged"),
        ("image: x, runtime: nvidia", "", "^services.default: Quorun does not support runtime"),
        ("image: x, enviroment: [A=b]", "", "did you mean environment"),
        ("image: x, deploy: {resources: {reservations: {devices: [{count: 1}]}}}", "", "does not support devices"),
        ("image: x, deploy: {replicas: 2}", "", "replicas"),
        ("image: x, network_mode: host", "", "does not support network_mode: host"),
        ("image: x, networks: {a: {ipv4_address: 10.0.0.2}}", "networks: {a: }", "does not support ipv4_address"),
        ("image: x, networks: [a]", "networks: {a: {external: true}}", "does not support external"),
        ("image: x, networks: [a]", "", "does not define the networks a"),
        ("image: x}, sandbox: {image: x", "", "does not support the name sandbox"),
        ("image: x, volumes: ['/var/run/engine.sock:/a']", "", "volumes, because .*engine.sock belongs to the host"),
        ("image: x, volumes: ['~/a:/a']", "", "belongs to the host"),
        ("image: x, volumes: ['data:/a:ro']}, db: {image: x, volumes: ['data:/b']", "", "volumes, because it shares data with default"),
        ("image: x, volumes: ['.:/a']}, db: {image: x, volumes: ['./in:/b:ro']", "", "it shares"),
        ("image: x, volumes: ['.:/']", "", "not an absolute path below /"),
        ("image: x, extra_hosts: [a]", "", "a in extra_hosts"),
        ("image: x, depends_on: [db]", "", "unknown services db"),
        ("image: x, depends_on: [db]}, db: {image: x, depends_on: [default]", "", "depends_on has a cycle"),
        ("image: x, healthcheck: {test: [curl, x]}", "", "must be NONE, or CMD"),
        ("image: x", "include: [compose0.yaml]", "refers to itself"),
        ("extends: default", "", "refers to itself"),
        ("build: 'https://example.com/a.git'", "", "URL as build.context"),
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
