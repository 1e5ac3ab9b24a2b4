"""Fixtures. clients/test.sh runs these tests in the directory in which it has installed the packages."""

import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from servers import EXECUTOR, Cluster

from quorun import Client


@pytest.fixture(scope="session")
def nodes() -> Iterator[Cluster]:
    cluster = Cluster(EXECUTOR)
    os.environ.update(QUORUN_URL=",".join(cluster.urls), QUORUN_TOKEN=cluster.token)
    yield cluster
    cluster.stop()


@pytest.fixture(autouse=True)
def cluster(nodes: Cluster) -> Cluster:
    nodes.start_missing()
    return nodes


@pytest.fixture
def client() -> Client:
    return Client(timeout_s=120)


@pytest.fixture
def admin(cluster: Cluster) -> Client:
    return Client(token=cluster.admin_token, timeout_s=120)


@pytest.fixture
def image(client: Client) -> str:
    """The standard image, with which the tasks of the adapters' tests begin."""
    return str(client.request("GET", "/v1/languages/python")["image"])


@pytest.fixture
def gate() -> Iterator[Path]:
    """A file for whose removal jobs can wait."""
    descriptor, name = tempfile.mkstemp()
    os.close(descriptor)
    yield Path(name)
    Path(name).unlink(missing_ok=True)
