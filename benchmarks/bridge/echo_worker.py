"""Answer rows with a worker, from the first line of input to its end. Usage: echo_worker.py URL ORDER"""

import sys
import threading

from psycopg import Connection

from roamcast.mss_station.backend.bridge import InboxRow, Worker, send


def handle(db: Connection, row: InboxRow) -> None:
    send(db, row.body, in_reply_to=row.key)


def main(url: str, order: str) -> None:
    worker = Worker(url, handle, fair=order == "fair")
    print("ready", flush=True)
    sys.stdin.readline()
    threading.Thread(target=worker.run, daemon=True).start()
    sys.stdin.read()


if __name__ == "__main__":
    main(*sys.argv[1:])
