"""The threads that submit the audit's jobs, and the jobs' names in Spark's UI.

Each job has its step's name, such as `roamcast-audit: table claims`, and keeps the caller's job group. Over Spark
Connect the name is a tag.
"""

from __future__ import annotations

import secrets
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack, contextmanager, suppress
from typing import TYPE_CHECKING, Any

from roamcast.analytics.engines.interface import EngineError

if TYPE_CHECKING:
    from pyspark.sql import SparkSession


DESCRIPTION = "spark.job.description"
THREADS = 3
"""The number of queries that may run beside that of the calling thread."""


class Jobs:
    """The jobs of one engine. Without `has_jvm`, they run one after another and have a tag in place of a name."""

    def __init__(self, session: SparkSession, has_jvm: bool) -> None:
        self._session = session
        self._context = session.sparkContext if has_jvm else None
        self._tag = f"roamcast-audit-{secrets.token_hex(4)}"
        self._failure: BaseException | None = None
        self._thread = threading.local()
        self._pool: ThreadPoolExecutor | None = None
        if self._context is not None:
            # They include the caller's job group, by which a notebook cancels a cell, and its scheduler pool.
            self._properties = self._context._jsc.sc().getLocalProperties().clone()
            self._pool = ThreadPoolExecutor(THREADS, "roamcast-audit")

    def close(self) -> None:
        """End the threads."""
        if self._pool is not None:
            self._pool.shutdown()

    @contextmanager
    def labelled(self, step: str) -> Iterator[None]:
        """See `Engine`."""
        if self._failure is not None:
            raise EngineError(f"{step} was not run, because another step has failed")
        undo = ExitStack()
        with suppress(Exception):  # a platform may refuse, and a dead JVM is reported by the step itself
            if self._context is None:
                self._session.addTag(tag := f"roamcast-audit: {step}".replace(",", ""))
                undo.callback(self._session.removeTag, tag)
            else:
                context = self._context._jsc
                undo.callback(context.setLocalProperty, DESCRIPTION, context.getLocalProperty(DESCRIPTION))
                context.setLocalProperty(DESCRIPTION, f"roamcast-audit: {step}")
                if not getattr(self._thread, "has_tag", False):
                    context.addJobTag(self._tag)
                    undo.callback(context.removeJobTag, self._tag)
        try:
            yield
        except KeyboardInterrupt, SystemExit:
            # This thread's connection to the JVM may still be waiting for the job.
            canceller = threading.Thread(target=self._cancel_jobs)
            canceller.start()
            canceller.join()
            raise
        finally:
            with suppress(Exception):
                undo.close()

    def together[T](self, calls: Sequence[Callable[[], T]]) -> list[T]:
        """See `Engine`. The caller makes each call that no thread has begun, so nested uses cannot starve."""
        if self._pool is None or len(calls) < 2:
            return [call() for call in calls]
        is_outermost = not getattr(self._thread, "is_busy", False)
        self._thread.is_busy = True
        futures: list[Future[T]] = [Future()]
        try:
            futures.extend(self._pool.submit(self._in_thread, call) for call in calls[1:])
            own = {future: call() for future, call in zip(futures, calls, strict=True) if future.cancel()}
            return [own[future] if future in own else future.result() for future in futures]
        except BaseException as error:
            if self._failure is None or not isinstance(error, Exception):  # a signal takes precedence
                self._failure = error
            self._cancel(futures)
            if self._failure is error:
                raise
            raise self._failure from None
        finally:
            if is_outermost:
                self._thread.is_busy, self._failure = False, None

    def _in_thread[T](self, call: Callable[[], T]) -> T:
        assert self._context is not None
        if not getattr(self._thread, "is_busy", False):
            self._thread.is_busy = self._thread.has_tag = True
            with suppress(Exception):  # a dead JVM is reported by the call
                self._context._jsc.sc().setLocalProperties(self._properties.clone())
                self._context.addJobTag(self._tag)
        try:
            return call()
        except Exception as error:
            self._failure = self._failure or error
            raise

    def _cancel(self, futures: Sequence[Future[Any]]) -> None:
        """Wait for the calls that have begun. A query may submit further jobs, so they are cancelled repeatedly."""
        running = {future for future in futures if not future.cancel()}
        while running := wait(running, timeout=0.2).not_done:
            self._cancel_jobs()

    def _cancel_jobs(self) -> None:
        if self._context is not None:
            with suppress(Exception):  # the JVM may have died
                self._context.cancelJobsWithTag(self._tag)
