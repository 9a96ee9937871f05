"""The bridge: a host whose state, inbox and outbox are in PostgreSQL. See docs/reference/bridge.md.

Workers need only SQL. The names in `__all__` are a convenience for those in Python, and the only public ones.
"""

from roamcast.transport.extras import how_to_install

try:
    from roamcast.mss_station.backend.bridge.worker import (
        AsyncWorker,
        DjangoWorker,
        InboxRow,
        OutcomeRow,
        SQLAlchemyWorker,
        Worker,
        send,
        send_async,
    )
except ModuleNotFoundError as error:
    error.add_note(f"The bridge and its workers need the `backend` extra; {how_to_install('backend')}")
    raise

__all__ = ["AsyncWorker", "DjangoWorker", "InboxRow", "OutcomeRow", "SQLAlchemyWorker", "Worker", "send", "send_async"]
