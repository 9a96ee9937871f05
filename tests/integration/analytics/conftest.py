"""Fixtures of the audit's integration tests: one Spark session, and an S3-compatible server on loopback."""

from __future__ import annotations

import atexit
import os
import uuid
from collections.abc import Iterator
from contextlib import closing
from typing import TYPE_CHECKING

import fsspec
import pytest

from roamcast.analytics.engines.spark.engine import SparkEngine

if TYPE_CHECKING:
    from tests.integration.analytics.s3_server import S3Server


def end_jvm(gateway) -> None:
    """Wait for the JVM to exit, because an orphan would be missing from the CPU report."""
    gateway.shutdown()
    gateway.proc.communicate(timeout=60)


@pytest.fixture(scope="session")
def spark(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SparkEngine]:
    staging = tmp_path_factory.mktemp("staging")
    with SparkEngine.started(str(staging), master="local[2,4]", events=0) as engine:
        atexit.register(end_jvm, engine.session.sparkContext._gateway)
        yield engine
    assert list(staging.iterdir()) == []


@pytest.fixture(scope="module")
def s3_server() -> Iterator[S3Server]:
    from tests.integration.analytics.s3_server import S3Server  # the other tests run without moto

    with closing(S3Server()) as server:
        yield server


@pytest.fixture
def bucket(s3_server: S3Server, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """The URL of a new bucket. This process and its children reach only the test's server, with dummy keys."""
    s3_endpoint = s3_server.url
    for name in [name for name in os.environ if name.startswith("AWS_") or name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    for name, value in {
        "AWS_ENDPOINT_URL": s3_endpoint,
        "AWS_ACCESS_KEY_ID": "testing",
        "AWS_SECRET_ACCESS_KEY": "testing",
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "FSSPEC_S3_ENDPOINT_URL": s3_endpoint,
    }.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setitem(fsspec.config.conf, "s3", {"endpoint_url": s3_endpoint})
    name = f"bucket-{uuid.uuid4().hex}"
    fsspec.filesystem("s3").mkdir(name)
    yield f"s3://{name}"
    fsspec.get_filesystem_class("s3").clear_instance_cache()
