"""The Spark engine reaches the same results as the local one. The tests share one session."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from datetime import date
from functools import partial
from pathlib import Path
from typing import Any

import fsspec
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from roamcast.analytics import spark as api
from roamcast.analytics.checks.report import SCHEMAS
from roamcast.analytics.engines.interface import Engine, EngineError
from roamcast.analytics.engines.spark import java, tuning
from roamcast.analytics.engines.spark.engine import SparkEngine
from roamcast.analytics.engines.spark.settings import configured
from roamcast.analytics.engines.spark.tuning import CONSTRAINTS, SMALL_ROWS
from roamcast.analytics.engines.workspace import Workspace, ref
from roamcast.analytics.ingest.decoding import READ, Decoder
from roamcast.analytics.ingest.folders import LogFolder
from roamcast.analytics.ingest.loading import load
from roamcast.analytics.model.days import DAY as ONE_DAY
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.report.names import Names
from roamcast.analytics.report.parquet import file_or_parts, part_name, read_table, written_by_tasks
from roamcast.analytics.report.summary import summary
from roamcast.analytics.storage.locations import UnsupportedLocation
from roamcast.analytics.storage.outputs import open_output
from roamcast.analytics.warehouse.partitions import Columns, define_labels
from tests.integration.analytics.histories import DAYS, eventful, with_packs
from tests.integration.analytics.jvm import FAST_JAVA
from tests.unit.analytics.audit_world import story
from tests.unit.analytics.auditing import engine, run_night
from tests.unit.analytics.reports import DAY, about
from tests.unit.analytics.segment_files import write
from tests.unit.analytics.signed_logs import upload
from tests.unit.analytics.uploads import TOPICS

NUMBERS = pa.schema([("number", pa.int64())])


def test_an_eventful_night_has_the_same_report_state_and_tables(
    spark: SparkEngine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tuning, "TASK_BYTES", (1, 1 << 30))  # a task per core, so that the events have two partitions
    segments = eventful()
    state = run_night(segments, DAYS[0], CarriedState()).state
    assert state.floor
    one, other = (run_night(segments, DAYS[1], state, margin=ONE_DAY // 2, engine=each) for each in (spark, engine()))
    assert one.report.findings.to_pylist() == other.report.findings.to_pylist()
    kinds = set(one.report.findings.column("kind").to_pylist())
    assert kinds >= {"causal", "missing", "duplicate", "not_subscribed", "live_causal", "mail_causal"}
    assert one.state.text() == other.state.text()
    assert json.dumps(summary(one, about())) == json.dumps(summary(other, about()))
    for name in SCHEMAS:
        assert one.report.table(name).to_pylist() == other.report.table(name).to_pylist(), name
    for night in (one, other):
        define_labels(night.report, Names.of(night.report, TOPICS))
        night.report.workspace.enter(Columns())
    for name in ("warehouse_messages", "warehouse_deliveries"):
        rows, expected = (sorted(night.report.workspace.fetch(name), key=repr) for night in (one, other))
        assert rows == expected and rows, name

    # The scheme local:// makes a directory an object store, so tasks write the table.
    monkeypatch.setitem(fsspec.config.conf, "local", {"auto_mkdir": True})
    in_parts = {"spark.sql.shuffle.partitions": "3", "spark.sql.adaptive.enabled": "false"}
    monkeypatch.setattr(tuning, "SMALL_ROWS", 0)
    with configured(spark._session, in_parts), open_output(f"local://{tmp_path}").replacing("day", "run") as create:
        names = partial(file_or_parts, "orders.parquet")
        assert written_by_tasks(create, one.report.workspace, "published_orders", SCHEMAS["orders"], names)
    folder, orders = tmp_path / "day" / "orders.parquet", other.report.table("orders")
    assert sorted(path.name for path in folder.iterdir()) == [part_name(index) for index in range(3)]
    assert pq.read_table(folder) == orders
    assert spark.session.read.parquet(str(folder)).count() == len(orders)


@pytest.mark.long
def test_a_night_with_packs_has_the_same_report_state_and_tables(spark: SparkEngine) -> None:
    segments = with_packs()
    state = run_night(segments, DAYS[0], CarriedState()).state
    one, other = (run_night(segments, DAYS[1], state, engine=each) for each in (spark, engine()))
    assert one.report.findings.to_pylist() == other.report.findings.to_pylist()
    kinds = set(one.report.findings.column("kind").to_pylist())
    assert kinds >= {"claim_not_given", "duplicate", "fifo_sender", "sent_twice", "send_lost", "discarded"}
    assert one.state.text() == other.state.text()
    assert json.dumps(summary(one, about())) == json.dumps(summary(other, about()))
    for name in ("messages", "deliveries"):
        assert one.report.table(name).to_pylist() == other.report.table(name).to_pylist(), name
    for night in (one, other):
        define_labels(night.report, Names.of(night.report, TOPICS))
        night.report.workspace.enter(Columns())
    for name in ("warehouse_messages", "warehouse_deliveries", "warehouse_discards"):
        rows, expected = (sorted(night.report.workspace.fetch(name), key=repr) for night in (one, other))
        assert rows == expected and rows, name


@pytest.mark.quick
def test_the_function_uses_the_callers_session_and_leaves_it_as_it_was(
    spark: SparkEngine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(api, "today", lambda: date(2027, 1, 20))
    session = spark.session.newSession()
    session.conf.set(CONSTRAINTS, "true")  # as by default
    session.conf.set("spark.sql.ansi.enabled", "true")
    for name in ("ansi.enforceReservedKeywords", "parser.escapedStringLiterals", "parser.quotedRegexColumnNames"):
        session.conf.set(f"spark.sql.{name}", "true")
    for name in ("crossJoin.enabled", "groupByAliases", "groupByOrdinal", "orderByOrdinal"):
        session.conf.set(f"spark.sql.{name}", "false")
    session.range(3).createOrReplaceTempView("orders")
    settings = session.sql("SET").collect()
    upload(tmp_path / "logs")
    before = cached(spark)
    report = api.audit(session, tmp_path / "logs", tmp_path / "out", date.fromisoformat(DAY), deliveries=True)
    assert (report["verdict"], report["counts"]["deliveries"]) == ("clean", 16)
    assert report == json.loads((tmp_path / "out" / DAY / "report.json").read_text())
    assert pq.read_table(tmp_path / "out" / DAY / "tables" / "orders.parquet").num_rows == 18
    assert session.read.parquet(str(tmp_path / "out" / "deliveries")).where("host = 'ann' AND acked").count() == 5
    assert session.read.parquet(str(tmp_path / "out/warehouse/deliveries")).where("recipient = 'ann'").count() == 5
    assert [table.name for table in session.catalog.listTables()] == ["orders"]
    assert session.sql("SET").collect() == settings
    assert cached(spark) <= before


def cached(spark: SparkEngine) -> set[int]:
    return set(spark.session.sparkContext._jsc.getPersistentRDDs())


def test_a_callers_session_is_sized_in_private_and_its_cache_is_released(spark: SparkEngine) -> None:
    session, before = spark.session.newSession(), cached(spark)
    session.conf.set("spark.sql.adaptive.enabled", "false")
    settings = session.sql("SET").collect()
    with SparkEngine(session) as sized:
        sized.expect(5 * tuning.EVENTS_PER_PARTITION)
        sized.keep("many", f"SELECT id FROM range({SMALL_ROWS + 1}) DISTRIBUTE BY id")
        assert len(sized.rows("SELECT DISTINCT spark_partition_id() FROM many")) == 5
        assert cached(spark) - before
        sized.expect(1)
        sized.put("few", pa.table({"number": [1]}))
        assert sized.frame("few").isLocal() and session.getActiveSession() is session
        assert session.sql("SET").collect() == settings and session.catalog.listTables() == []
    assert cached(spark) <= before


def test_a_staging_directory_that_lacks_a_tasks_rows_is_refused(spark: SparkEngine, tmp_path: Path) -> None:
    schema = NUMBERS

    def hides_the_first_part(index: int) -> Iterator[pa.RecordBatch]:
        while index and not (parts := list(tmp_path.glob(".*/lost/part-0.parquet"))):
            time.sleep(0.05)
        if index:
            parts[0].unlink()
        yield pa.record_batch([[index]], schema=schema)

    with SparkEngine(spark.session, str(tmp_path)) as staged:
        staged.keep("many", f"SELECT id FROM range({SMALL_ROWS + 1})")
        assert staged.frame("many").inputFiles() and staged.size("many") == SMALL_ROWS + 1
        staged.keep("none", "SELECT * FROM many WHERE false")
        assert staged.size("none") == 0
        with pytest.raises(EngineError, match="not every executor can write to this staging directory"):
            staged.generate("lost", 2, hides_the_first_part, NUMBERS)


def test_a_small_night_returns_all_rows_of_a_result_that_is_too_large_for_the_driver(spark: SparkEngine) -> None:
    spark.expect(1)
    for name, count in (("none", 0), ("few", SMALL_ROWS), ("many", SMALL_ROWS + 1)):
        spark.keep(name, f"SELECT id FROM range({count})")
        assert spark.rows(f"SELECT count(*) AS count FROM {name}") == [{"count": count}]
        assert spark.size(name) == count
        batches = spark.batches(f"SELECT id FROM {name} ORDER BY id")
        assert [number for batch in batches for number in batch["id"].to_pylist()] == list(range(count))
        processes, rows = spark.in_tasks(f"SELECT id FROM {name}", lambda _: str(os.getpid()))
        assert (processes == [str(os.getpid())], rows) == (name != "many", count)


def test_tasks_write_a_large_table_to_a_bucket(
    spark: SparkEngine, bucket: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    variables = {name: value for name, value in os.environ.items() if name.startswith(("AWS_", "FSSPEC_"))}
    for name, value in (variables | {"no_proxy": "*"}).items():
        monkeypatch.setitem(spark.session.sparkContext.environment, name, value)
    count = SMALL_ROWS + 1
    numbers = f"SELECT id FROM range(0, {count}, 1, 2)"
    seen, _ = spark.in_tasks(numbers, lambda _: os.environ.get("AWS_ENDPOINT_URL"))
    assert seen == [variables["AWS_ENDPOINT_URL"]] * 2, "the tasks must reach only the test's server"

    workspace = Workspace(spark)
    workspace.declare("numbers", numbers, count)
    with open_output(bucket).replacing("day", "run") as create:
        assert written_by_tasks(create, workspace, "numbers", NUMBERS, "numbers.parquet")
    parts = [part.read()["number"].to_pylist() for part in read_table(open_output(bucket), "day/numbers.parquet")]
    assert len(parts) == 2 and parts[0] + parts[1] == list(range(count))


# ---- reading ----


def read(on: Engine, url: str) -> tuple[list[dict[str, Any]], list[str], int]:
    """Return the segments, the findings about other files, and the number of `order` events."""
    workspace = Workspace(on)
    loaded = load(workspace, LogFolder(on, url), Decoder(lambda header: READ))
    [orders] = workspace.rows(f"SELECT count(*) AS count FROM {ref('order_events')}")
    return loaded.table().to_pylist(), [row["witness"] for row in loaded.findings], orders["count"]


def untidy(logs: Path) -> Path:
    (logs / "_restored").mkdir(parents=True)
    paths = write(story(), logs)
    shutil.copy(paths[3], logs / "copy")
    shutil.move(paths[0], logs / "_restored")
    paths[1].write_bytes(paths[1].read_bytes()[:-9])
    (logs / "noise.rclog").write_bytes(bytes(range(256)) * 9)
    (logs / "notes.txt").write_text("no segment")
    (logs / ".hidden").write_bytes(b"half a fi")
    return logs


def test_an_untidy_folder_is_read_as_the_local_engine_reads_it(spark: SparkEngine, tmp_path: Path) -> None:
    logs = untidy(tmp_path / "lo gs [1] %41 {a}")
    (logs / "empty.rclog").touch()
    (logs / "_SUCCESS").touch()
    segments, ignored, orders = read(spark, str(logs))
    assert (segments, ignored, orders) == read(engine(), str(logs))
    assert (len(segments), len(ignored), orders) == (6, 2, 18)


def test_a_file_system_that_only_hadoop_has(spark: SparkEngine, tmp_path: Path) -> None:
    logs = untidy(tmp_path / "my lögs")
    (logs / "_restored" / "keys.json").write_text("0123456789")
    spark.session._jsc.hadoopConfiguration().set("fs.viewfs.mounttable.site.link./all", tmp_path.as_uri())
    url = "viewfs://site/all/my lögs"
    settings = spark.session.sql("SET").collect()
    assert repr(read(spark, url)) == repr(read(engine(), str(logs))).replace(str(logs), url)
    assert list(LogFolder(spark, url).key_files(4)) == [("_restored/keys.json", b"0123")]
    assert spark.session.sql("SET").collect() == settings
    with pytest.raises(EngineError, match="no such directory"):
        LogFolder(spark, "viewfs://site/all/none")


def test_nothing_at_all(spark: SparkEngine, tmp_path: Path) -> None:
    assert read(spark, str(tmp_path)) == ([], [], 0)


# ---- what goes wrong ----


def test_a_worker_that_dies_costs_nothing_but_time(spark: SparkEngine, tmp_path: Path) -> None:
    mark, schema = tmp_path / "mark", NUMBERS

    def dies_once(index: int) -> Iterator[pa.RecordBatch]:
        yield pa.record_batch([[index]], schema=schema)
        try:
            mark.touch(exist_ok=False)
        except FileExistsError:
            return
        os.kill(os.getpid(), signal.SIGKILL)

    spark.expect(tuning.MANY_EVENTS)  # so that the tasks write files
    spark.generate("survivors", 3, dies_once, NUMBERS)
    assert mark.exists()
    assert [row["number"] for row in spark.rows("SELECT * FROM survivors ORDER BY 1")] == [0, 1, 2]


def test_a_task_that_fails_is_one_line(spark: SparkEngine) -> None:
    def fails(index: int) -> Iterator[pa.RecordBatch]:
        raise RuntimeError("a bug in a task")

    with pytest.raises(EngineError) as raised:
        spark.generate("failures", 1, fails, NUMBERS)
    assert "a bug in a task" in str(raised.value) and "\n" not in str(raised.value)


def test_a_failure_on_too_new_a_java_names_the_one_to_install(
    spark: SparkEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(java, "VERSIONS", {(4, 0): java.Versions(6, 7, advised=7)})
    with pytest.raises(EngineError, match=r"no_table.*; Java \d+ is too new: .* needs Java 6 to 7\. Install Java 7 "):
        spark.rows("SELECT * FROM no_table")
    monkeypatch.setattr(java, "VERSIONS", {(4, 0): java.Versions(6, 99, advised=7)})
    with pytest.raises(EngineError, match=r"no_table(?!.*too new)"):
        spark.rows("SELECT * FROM no_table")


def test_spark_3_is_refused_with_the_remedy(spark: SparkEngine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(spark.session, "version", "3.5.2")
    with pytest.raises(EngineError, match=r"Spark 3\.5\.2 is too old; use Spark 4"):
        SparkEngine(spark.session)


def test_unusable_locations_are_refused(spark: SparkEngine, tmp_path: Path) -> None:
    with pytest.raises(EngineError, match="no such directory"):
        LogFolder(spark, str(tmp_path / "none"))
    with pytest.raises(UnsupportedLocation, match="nowhere://"):
        LogFolder(spark, "nowhere://host/logs")
    with pytest.raises(EngineError, match="cannot create the staging directory"):
        SparkEngine(spark.session, "/proc/none")


ALONE = """
import sys
from roamcast.analytics.engines.interface import EngineError
from roamcast.analytics.engines.spark.engine import SparkEngine
from roamcast.analytics.engines.workspace import Workspace
from roamcast.analytics.ingest.decoding import Decoder
from roamcast.analytics.ingest.folders import LogFolder
from roamcast.analytics.ingest.loading import load
try:
    with SparkEngine.started(sys.argv[1], master=sys.argv[3] or None, conf=dict([sys.argv[4].split("=", 1)])) as engine:
        loaded = load(Workspace(engine), LogFolder(engine, sys.argv[2]), Decoder(bool))
        print(len(loaded.segments), "segments of", engine.session.sparkContext.master)
except EngineError as error:
    print("EngineError:", error)
"""


def alone(tmp_path: Path, master: str = "", **variables: str) -> str:
    """Read logs in a process of its own; nothing but stdout may be written to."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("JAVA", "SPARK", "PYSPARK"))}
    java_options = f"spark.driver.extraJavaOptions={FAST_JAVA}"
    done = subprocess.run(
        [sys.executable, "-c", ALONE, str(tmp_path / "staging"), str(tmp_path / "logs"), master, java_options],
        env={**kept, **variables}, capture_output=True, text=True,
    )  # fmt: skip
    assert done.returncode == 0 and done.stderr == "", done.stderr
    assert list((tmp_path / "staging").iterdir()) == []
    return done.stdout.strip()


@pytest.mark.long
@pytest.mark.spark
def test_with_the_packaged_java_and_another_python_first(tmp_path: Path) -> None:
    """No java on the path; `python3` there is another one."""
    programs = tmp_path / "bin"
    programs.mkdir()
    for folder in ("/bin", "/usr/bin"):
        for path in Path(folder).iterdir():
            if not path.name.startswith(("java", "python")) and not (programs / path.name).is_symlink():
                (programs / path.name).symlink_to(path)
    for name in ("python", "python3"):
        (programs / name).write_text("#!/bin/sh\nexit 1\n")
        (programs / name).chmod(0o755)
    (tmp_path / "logs").mkdir()
    write(story(), tmp_path / "logs")
    assert alone(tmp_path, PATH=str(programs), TZ="Asia/Kolkata") == "4 segments of local[*,4]"


@pytest.mark.spark
def test_what_keeps_spark_from_starting_is_one_line(tmp_path: Path) -> None:
    reason = alone(tmp_path, master="nonsense")
    assert reason.startswith("EngineError: Spark does not start on master nonsense: Master must") and "\n" not in reason
    reason = alone(tmp_path, JAVA_HOME=str(tmp_path), JAVA_TOOL_OPTIONS="-XX:+NoJavaHasThis")
    assert reason.startswith(f"EngineError: JAVA_HOME={tmp_path} is no Java that starts") and "\n" not in reason
