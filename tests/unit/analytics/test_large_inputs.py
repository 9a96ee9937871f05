"""The storage and the settings that only large nights use."""

import random
import re

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from roamcast.analytics.checks.report import SCHEMAS
from roamcast.analytics.engines import local, parts
from roamcast.analytics.engines.interface import EngineError
from roamcast.analytics.engines.local import LocalEngine
from roamcast.analytics.engines.spark import tuning
from tests.support import synthetic_logs
from tests.unit.analytics.auditing import audit


def test_events_in_parquet_files_give_the_same_result_as_in_memory(tmp_path, monkeypatch):
    segments = synthetic_logs.Group(synthetic_logs.Shape(200, stations=3, hosts=5, direct=0.5)).segments()
    del segments[1]
    expected = audit(segments)
    monkeypatch.setattr(local, "BATCH_ROWS", 50)
    staging = tmp_path / "it's [1] *event=7"
    with LocalEngine(str(staging)) as engine:
        report = audit(segments, engine=engine)
        assert list(staging.rglob("*.parquet"))
        assert report.findings.num_rows and report.findings == expected.findings
        for name in SCHEMAS:
            assert report.table(name).to_pylist() == expected.table(name).to_pylist(), name
        report.workspace.close()
        assert not list(staging.rglob("*.parquet"))


def test_integers_of_any_size_survive_the_local_engines_files(tmp_path, monkeypatch, seed):
    """They are stored as differences, which overflow for values such as incarnations."""
    monkeypatch.setattr(local, "BATCH_ROWS", 50)
    rng = random.Random(seed)
    values = rng.choices([-(1 << 63), (1 << 63) - 1, 0, None], k=1_000)
    values += [rng.getrandbits(bits) - (1 << bits - 1) for bits in range(1, 65) for _ in range(300)]
    lists = [None if value is None else [value, ~value][: row % 3] for row, value in enumerate(values)]
    table = pa.table({"row": range(len(values)), "value": values, "items": lists})
    with LocalEngine(str(tmp_path)) as engine:
        engine.put("numbers", table)
        assert list(tmp_path.rglob("*.parquet"))
        assert engine.rows("SELECT * FROM numbers ORDER BY 1") == table.to_pylist()


def test_a_repeated_task_replaces_its_part_and_a_failed_one_adds_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr(parts, "ROW_GROUP", 2)

    def batches(fails=False):
        for event, values in ((1, [1, 2]), (2, [3]), (1, [4])):
            yield pa.RecordBatch.from_pydict({"value": values, "event": [event] * len(values)})
        if fails:
            raise MemoryError

    with pytest.raises(MemoryError):
        parts.write_part(tmp_path, 1, batches(fails=True))
    parts.write_part(tmp_path, 0, batches())
    parts.write_part(tmp_path, 0, batches())
    assert pq.read_table(tmp_path).sort_by("value").to_pydict() == {"value": [1, 2, 3, 4], "event": [1, 1, 2, 1]}


@pytest.mark.parametrize(("events", "partitions"), [(1_000, 1), (500_000, 4), (5_000_000, 8), (50_000_000, 80)])
def test_partitions_grow_with_the_events(events, partitions):
    assert tuning.for_size(events, cores=4)["spark.sql.shuffle.partitions"] == str(partitions)


@pytest.mark.parametrize(("events", "bytes_max"), [(1_000_000, "64m"), (50_000_000, "0")])
def test_a_large_night_uses_only_joins_that_can_spill(events, bytes_max):
    assert tuning.for_size(events, cores=2)[tuning.HASH_JOIN_BYTES] == bytes_max
    assert tuning.HASH_JOIN_BYTES not in tuning.EVERYWHERE


@pytest.mark.parametrize(
    ("sizes", "cores", "tasks"),
    [([], 4, 1), ([1_000] * 72, 64, 1), ([6 << 20] * 240, 64, 64), ([60 << 20] * 4 + [1 << 20] * 240, 8, 16)],
)
def test_files_are_divided_among_tasks_by_their_bytes(sizes, cores, tasks):
    shares = tuning.files_per_task(sizes, cores)
    assert len(shares) == tasks
    assert sorted(index for share in shares for index in share) == list(range(len(sizes)))
    assert all(len(share) == 1 or sum(sizes[index] for index in share) <= tuning.TASK_BYTES[1] for share in shares)


@pytest.mark.parametrize(("events", "is_quick"), [(0, True), (1_000_000, True), (50_000_000, False), (None, False)])
def test_only_a_run_that_is_known_to_be_short_does_without_the_optimising_compiler(events, is_quick):
    options = tuning.on_one_machine("", 2, 4_096, events)["spark.driver.defaultJavaOptions"]
    assert ("TieredStopAtLevel=1" in options) == is_quick


@pytest.mark.parametrize("events", [0, None])
def test_javas_bytecode_verifier_stays_on(events):
    assert "verif" not in tuning.on_one_machine("", 2, 4_096, events)["spark.driver.defaultJavaOptions"].lower()


@pytest.mark.parametrize(
    ("cores", "memory_mib", "heap", "collector"),
    [(1, 2_048, "1024m", "Serial"), (16, 65_536, "8192m", "Parallel"), (64, 8_192, "4096m", "Parallel")],
)
def test_the_heap_grows_with_the_cores(cores, memory_mib, heap, collector):
    settings = tuning.on_one_machine("", cores, memory_mib)
    assert settings["spark.driver.memory"] == heap
    assert f"Use{collector}GC" in settings["spark.driver.defaultJavaOptions"]


@pytest.mark.parametrize(
    ("cores", "memory_mib", "heap", "threads"),
    [(2, 1_536, "768m", ["1"]), (64, 2_048, "1024m", ["1"]), (64, 8_192, "4096m", ["13"]), (8, 8_192, "4096m", [])],
)
def test_the_heap_and_the_python_workers_fit_the_memory(cores, memory_mib, heap, threads):
    settings = tuning.on_one_machine("", cores, memory_mib)
    assert settings["spark.driver.memory"] == heap
    assert re.findall(r"ActiveProcessorCount=(\d+)", settings["spark.driver.defaultJavaOptions"]) == threads


@pytest.mark.parametrize("memory", ["--driver-memory 2g", "spark.driver.memory 2g", "SPARK_DRIVER_MEMORY=2g"])
def test_the_users_heap_and_garbage_collector_are_kept(memory):
    settings = tuning.on_one_machine(f"{memory} -XX:+UseZGC", 2, 4_096)
    assert "spark.driver.memory" not in settings
    assert "GC" not in settings["spark.driver.defaultJavaOptions"]


def test_a_statement_gets_more_memory_if_it_cannot_spill(monkeypatch):
    unspillable = "SELECT size(collect_list(range)) AS count FROM range(3000000)"
    limit = "SELECT current_setting('memory_limit') AS value"
    monkeypatch.setattr(local, "MEMORY_LIMITS_MB", (4, 8, 256))
    with LocalEngine() as engine:
        before = engine.rows(limit)
        assert engine.rows(unspillable) == [{"count": 3_000_000}]
        assert engine.rows(limit) == before

    monkeypatch.setattr(local, "memory_limit", lambda: 32_000_000)  # the container has no room for the last limit
    with LocalEngine() as engine, pytest.raises(EngineError, match=r"ran out of memory .* use --engine spark"):
        engine.rows(unspillable)


@pytest.mark.parametrize(
    ("container", "limit"), [(None, "488.2 MiB"), (2 << 30, "488.2 MiB"), (6 * 10**8, "190.7 MiB")]
)
def test_the_local_engine_spills_within_a_containers_memory(monkeypatch, container, limit):
    monkeypatch.setattr(local, "memory_limit", lambda: container)
    with LocalEngine() as engine:
        assert engine.rows("SELECT current_setting('memory_limit') AS value") == [{"value": limit}]
