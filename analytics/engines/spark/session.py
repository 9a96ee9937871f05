"""Start of the Spark session, and one-line summaries of Spark's errors.

If neither the caller, spark-submit, the environment nor Spark's configuration names a master, the session is local. It
then takes its size from the machine or container, and binds to loopback, so it needs no network. The JVM's output goes
to a file.
"""

from __future__ import annotations

import os
import pwd
import re
import signal
import sys
import threading
import warnings
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

from roamcast.analytics.engines.interface import EngineError
from roamcast.analytics.engines.spark import tuning
from roamcast.analytics.engines.spark.java import find_java, running_version, warning_if_too_new
from roamcast.analytics.engines.staging import Staging
from roamcast.transport.container_limits import memory_limit
from roamcast.transport.extras import how_to_install
from roamcast.transport.url_secrets import redact_urls

if TYPE_CHECKING:
    from pyspark import SparkConf, SparkContext
    from pyspark.sql import SparkSession

CONNECT = "sc://"
LOCAL = "local[*,4]"
"""All cores that Java sees. A task may fail three times, as on a cluster, so the run survives the death of a worker."""

_MORE_MEMORY = "give Spark a larger heap, with SPARK_DRIVER_MEMORY on one machine or --executor-memory"


@contextmanager
def start(master: str | None, conf: Mapping[str, str], scratch: str, events: int | None) -> Iterator[SparkSession]:
    """Yield a session. An active session is used and left running.

    Args:
        master: A master or an `sc://` URL of Spark Connect. With None, the surroundings decide.
        conf: Settings of Spark, which take precedence over the audit's.
        scratch: A local directory for Spark's own files and the JVM's output.
        events: About how many events the session will audit, if that is known.

    Raises:
        EngineError: Java or pyspark is missing, or Spark does not start.
    """
    try:
        from pyspark.sql import SparkSession
    except ImportError as error:
        raise EngineError(
            f"the Spark engine needs PySpark ({error}). To use an existing Spark, start "
            f"{Path(__file__).parents[2] / 'cli.py'} with its spark-submit. To install one, {how_to_install('audit')}"
        ) from None
    if (active := SparkSession.getActiveSession()) is not None:
        yield active
        return
    # pandas 2 has no wheel for Python 3.15, and the audit exchanges only Arrow data with Spark.
    warnings.filterwarnings("ignore", "PySpark does not yet fully support pandas", FutureWarning)
    remote = master if master and master.startswith(CONNECT) else None if master else os.environ.get("SPARK_REMOTE")
    with closing(Staging(scratch)) as folder:
        if remote:
            with engine_errors(f"cannot connect to {redact_urls(remote.partition(';')[0])}"):
                session = SparkSession.builder.remote(remote).getOrCreate()
        else:
            session = _start_classic(master, conf, str(folder.path / "spark"), folder.path / "spark.log", events)
        try:
            yield session
        finally:
            with suppress(Exception):  # the JVM may have died
                session.stop()


def _start_classic(
    master: str | None, conf: Mapping[str, str], scratch: str, log: Path, events: int | None
) -> SparkSession:
    from pyspark import SparkConf
    from pyspark.sql import SparkSession

    java = None if "PYSPARK_GATEWAY_PORT" in os.environ else find_java(os.environ)  # spark-submit has started a JVM
    cores = java.cores if java and java.cores else os.process_cpu_count() or 1
    settings, variables = _settings(master or conf.get("spark.master"), conf, scratch, events, cores)
    if user := _name_for_nameless_user():  # Java then knows no home folder either
        settings["spark.jars.ivy"], variables["SPARK_USER"] = scratch, user
    settings |= conf
    spark_conf = SparkConf(loadDefaults=False).setAll(list(settings.items()))
    variables |= java.variables() if java else {}
    failure = "Spark does not start" + (f" on master {settings['spark.master']}" if "spark.master" in settings else "")
    with log.open("ab") as output, deferred_signals(), environment(variables), engine_errors(failure, log):
        session = SparkSession(_context(spark_conf, output.fileno()))
    session.sparkContext.setLogLevel("ERROR")
    return session


def _settings(
    master: str | None, conf: Mapping[str, str], scratch: str, events: int | None, cores: int
) -> tuple[dict[str, str], dict[str, str]]:
    """Return the audit's settings of Spark and its environment variables."""
    settings = {"spark.app.name": "roamcast-audit", "spark.ui.showConsoleProgress": "false", **tuning.AT_START}
    if master is None and not has_master(os.environ):
        master = LOCAL
    if master is not None:
        settings["spark.master"] = master
    if master is None or not master.startswith("local"):
        return settings, {}
    configured = f"{dict(conf)} {dict(os.environ)} {_defaults(os.environ)}"
    settings |= tuning.on_one_machine(configured, cores, _own_memory() >> 20, events) | {
        "spark.driver.host": "127.0.0.1",
        "spark.driver.bindAddress": "127.0.0.1",
        "spark.local.dir": scratch,
        "spark.sql.warehouse.dir": scratch,
    }
    python = {"PYSPARK_PYTHON": sys.executable, "PYSPARK_DRIVER_PYTHON": sys.executable}
    return settings, {**python, "SPARK_LOCAL_IP": "127.0.0.1", "SPARK_LOCAL_HOSTNAME": "localhost"}


def _name_for_nameless_user() -> str | None:
    """Return a name for Hadoop if the user id has none, as in many containers. Hadoop's own login then fails."""
    with suppress(KeyError):
        pwd.getpwuid(os.getuid())
        return None
    return os.environ.get("HADOOP_USER_NAME") or str(os.getuid())


def _own_memory() -> int:
    """Return the machine's memory in bytes, or the container's limit if that is lower."""
    machine = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    return min(machine, memory_limit() or machine)


def has_master(environment: Mapping[str, str]) -> bool:
    """Return whether spark-submit, the environment or Spark's configuration names a master."""
    if "PYSPARK_GATEWAY_PORT" in environment or environment.get("MASTER"):
        return True
    if re.search(r"--master\b|spark\.master=", environment.get("PYSPARK_SUBMIT_ARGS", "")):
        return True
    return bool(re.search(r"(?m)^\s*spark\.master[\s=:]", _defaults(environment)))


def _defaults(environment: Mapping[str, str]) -> str:
    """Return the text of spark-defaults.conf, if there is one."""
    folder = environment.get("SPARK_CONF_DIR") or os.path.join(environment.get("SPARK_HOME", ""), "conf")
    try:
        return Path(folder, "spark-defaults.conf").read_text()
    except OSError, UnicodeDecodeError:
        return ""


@contextmanager
def deferred_signals() -> Iterator[None]:
    """Postpone SIGTERM and SIGINT, because a JVM whose start is interrupted never exits."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    pending: list[int] = []
    before = {number: signal.getsignal(number) for number in (signal.SIGTERM, signal.SIGINT)}
    for number in before:
        signal.signal(number, lambda received, _frame: pending.append(received))
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
        for received in pending[:1]:
            signal.raise_signal(received)


def _context(conf: SparkConf, output: int) -> SparkContext:
    from pyspark import SparkContext
    from pyspark.java_gateway import launch_gateway

    gateway = SparkContext._gateway  # a JVM stays when its context is stopped
    if gateway is None:
        gateway = launch_gateway(conf, {"stdout": output, "stderr": output})  # type: ignore[no-untyped-call]
        if user := _name_for_nameless_user():
            users = gateway.jvm.org.apache.hadoop.security.UserGroupInformation
            users.setLoginUser(users.createRemoteUser(user))
    return SparkContext(conf=conf, gateway=gateway)


@contextmanager
def environment(variables: Mapping[str, str]) -> Iterator[None]:
    """Set environment variables temporarily."""
    before = {name: os.environ.get(name) for name in variables}
    os.environ.update(variables)
    try:
        yield
    finally:
        for name, value in before.items():
            if value is None:
                del os.environ[name]
            else:
                os.environ[name] = value


@contextmanager
def engine_errors(what: str, log: Path | None = None) -> Iterator[None]:
    """Convert any exception into a one-line `EngineError`. `log` is the JVM's output, which may have the cause."""
    try:
        yield
    except EngineError:
        raise
    except Exception as error:
        raise EngineError(f"{what}: {reason(error, log)}") from None


def reason(error: Exception, log: Path | None = None) -> str:
    """Return the most informative line of a failure, and its remedy if that is known."""
    if isinstance(error, ConnectionError) or _has_java_ended(type(error).__name__):
        return f"Spark's Java process has ended, because it ran out of memory or was killed; {_MORE_MEMORY}"
    text = str(error)
    with suppress(Exception):  # it is no Java exception, or the JVM has died
        text = error.java_exception.getMessage() or text  # type: ignore[attr-defined]
    if re.search(r"Checkpoint block \S+ not found", text):
        return "an executor was lost with intermediate tables; use --staging with a directory that all executors reach"
    if log is not None and ("JAVA_GATEWAY_EXITED" in text or "stopped SparkContext" in text):
        text = _reason_in_log(_lines(log.read_text(errors="replace"))) or text
    line = _main_line(text) or type(error).__name__
    if re.search(r"(?i)(pandas|pyarrow|numpy) >= \S+ must be installed", line):
        return f"{line} This release of Spark needs it; upgrade it with pip, on the workers too"
    if "OutOfMemoryError" in line:
        return f"{line}; {_MORE_MEMORY}"
    warning = warning_if_too_new()
    return f"{line}; {warning}" if warning else line


def _has_java_ended(error_name: str) -> bool:
    """Return whether an error means that the JVM is gone. py4j's plainest error can also have other causes."""
    return error_name == "Py4JNetworkError" or (error_name == "Py4JError" and running_version() is None)


def _main_line(text: str) -> str:
    lines = _lines(text)
    in_python = [i for i, line in enumerate(lines) if line.startswith("Traceback (most recent call last)")]
    if in_python:
        errors = [line for line in lines[in_python[-1] + 1 :] if re.match(r"[\w.]*(Error|Exception|Interrupt)\b", line)]
        return (errors or lines[in_python[-1] :])[0]
    return re.sub(r"^(\w+\.)+\w+(Exception|Error): ", "", lines[0]) if lines else ""


def _reason_in_log(lines: list[str]) -> str:
    """Return the most specific reason for its exit that the JVM has logged."""
    for pattern in (
        r"Reason: (.+)",
        r"(Error occurred during initialization of VM)",
        r"^(.*\w(?:Error|Exception): .+)",
    ):
        for line, after in zip(lines, [*lines[1:], ""], strict=True):
            if found := re.search(pattern, line):
                text = found[1].removeprefix('Exception in thread "main" ')
                return f"{text}: {after}" if text.endswith("of VM") else text
    return lines[-1] if lines else ""


def _lines(text: str) -> list[str]:
    lines = [line.strip() for line in text.splitlines()]
    return [line for line in lines if line and not line.startswith(("at ", "File "))]
