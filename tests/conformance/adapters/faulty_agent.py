"""The Python agent with one deliberate fault. Usage: python faulty_agent.py FAULT STATE_DIRECTORY."""

import sys

from python_agent import Adapter

from roamcast.mh_agent.state.file import StateFile
from roamcast.middleware.mobile_host.inbox import Inbox
from roamcast.middleware.mobile_host.open_packs import OpenPacks
from roamcast.middleware.mobile_host.resume_token import TokenTracker

LATE_FROM = {"acknowledges-before-saving": "ack", "sends-before-saving": "send"}


class LateFile(StateFile):
    """Once `is_late`, this reports records as saved that it writes only when it closes."""

    is_late = False
    unwritten = b""

    def append(self, data):
        if self.is_late:
            self.unwritten += data
        else:
            super().append(data)

    def close(self):
        super().append(self.unwritten)
        super().close()


def passing_early(take):
    """Let the acknowledgement of a pack's first message count for its entry."""

    def faulty(inbox, entry, *arguments):
        delivered = take(inbox, entry, *arguments)
        if delivered is not None and not entry.token:
            entry.token = delivered.token
            inbox._delivered.append(entry)
        return delivered

    return faulty


class Faulty(Adapter):
    def __init__(self, fault, directory):
        super().__init__("direct", directory)
        self.fault, self.state = fault, LateFile(self.state)
        if fault == "ignores-its-token":
            TokenTracker.token = lambda _: None
        elif fault == "forgets-open-packs":
            start = OpenPacks.__init__
            OpenPacks.__init__ = lambda packs, _: start(packs, {})
        elif fault == "passes-a-pack-early":
            Inbox._take_from_pack = passing_early(Inbox._take_from_pack)

    def perform(self, do, **fields):
        self.state.is_late |= do == LATE_FROM.get(self.fault)
        result = super().perform(do, **fields)
        return result | {"waiting": (self.agent.status["waiting"] or {}).get("station")} if do == "status" else result


Faulty(*sys.argv[1:]).run()
