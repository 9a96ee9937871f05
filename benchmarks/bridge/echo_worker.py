"""Answer a number of rows with any release's worker, and print the seconds. Usage: echo_worker.py URL ROWS BATCH"""

import sys
import time

from psycopg import Connection

from roamcast.mss_station.backend.bridge import InboxRow, Worker, send


def main(url: str, rows: str, batch: str) -> None:
    def handle(db: Connection, row: InboxRow) -> None:
        send(db, row.body, in_reply_to=row.key)
        if row.id == int(rows):
            worker.stop()

    worker = Worker(url, handle, batch=int(batch))
    started = time.monotonic()
    worker.run()
    print(time.monotonic() - started)


if __name__ == "__main__":
    main(*sys.argv[1:])
