"""The adapter of the Python agent. Usage: python python_agent.py direct|relay STATE_DIRECTORY."""

import base64
import json
import sys
import threading
from contextlib import suppress
from pathlib import Path
from queue import SimpleQueue

from roamcast import mh_agent

FEATURES = "drain hold idempotency keys listing live lock logins ping-idle presence receipts suspend topics"
KINDS = {"Discontinuity": "discontinuity", "StateLost": "state-lost"}
CODES = {
    mh_agent.MessageTooLarge: "message-too-large",
    mh_agent.BadAddressee: "bad-addressee",
    mh_agent.BadHeaders: "bad-headers",
    mh_agent.LocalProtocolError: "unknown-station",
    mh_agent.KeyFileError: "bad-credential",
    mh_agent.StateError: "state-in-use",
    mh_agent.AgentEnded: "ended",
}
FIELDS = "sender own mail topic retained key headers in_reply_to redelivered expires_at state host online"

_output = threading.Lock()


def say(type, **fields):
    with _output:
        print(json.dumps({"type": type, **fields}), flush=True)


def key_text(key):
    return key and [str(part) for part in key]


def key_of(text):
    return text[0], int(text[1]), int(text[2])


class Adapter:
    def __init__(self, via, directory):
        self.via, self.state = via, Path(directory) / "state"
        self.events, self.receipts = [], {}
        self.fetched = SimpleQueue()
        self.may_read = threading.Event()
        self.may_read.set()

    def run(self):
        say("features", features=FEATURES.split() + ["relay"] * (self.via == "relay"))
        for line in sys.stdin:
            command = json.loads(line)
            id, do = command.pop("id"), command.pop("do")
            if do in ("drain", "catch_up"):
                threading.Thread(target=self.fetch, args=[id, do, command["timeout"]], daemon=True).start()
                continue
            if "body" in command:
                command["body"] = base64.b64decode(command["body"])
            try:
                result = self.perform(do, **command)
            except (mh_agent.Error, ValueError) as error:
                say("error", id=id, code=CODES.get(type(error), "other"), text=str(error))
                continue
            if isinstance(result, mh_agent.Receipt):
                self.receipts[id], result = result, {"key": key_text(result.key), "repeated": result.repeated}
            say("done", id=id, **(result or {}))

    def perform(self, do, **fields):
        match do:
            case "keys":
                keys = mh_agent.generate_keys()
                return {"public": keys.public, "secret": keys.secret}
            case "open":
                credential, secret = fields["credential"], fields.get("secret_key")
                options = {"state": self.state, "via": self.via, "acknowledge": "manual", "secret_key": secret}
                options["renew"] = self.fetch_credential if fields.get("renew") else None
                self.agent = mh_agent.Agent(credential.encode(), ping_idle=fields.get("ping_idle"), **options)
                if fields["acknowledge"] == "drain":
                    return None
                return threading.Thread(target=self.read, args=[fields["acknowledge"]], daemon=True).start()
            case "renew":
                return self.agent.renew(fields["credential"].encode())
            case "fetched":
                return self.fetched.put(fields)
            case "send":
                return self.agent.send(fields.pop("to"), **fields)
            case "send_many":  # not in the adapter protocol: for this agent as a sender of packs that can be killed
                return {
                    "keys": [key_text(receipt.key) for receipt in self.agent.send_many(fields["to"], fields["bodies"])]
                }
            case "reply":
                return self.agent.reply(key_of(fields.pop("key")), **fields)
            case "ack":
                return self.events[fields["event"]].ack()
            case "hold":
                return self.may_read.clear()
            case "release":
                return self.may_read.set()
            case "status":
                status = self.agent.status
                return {
                    "station": status["station"] if status["state"] == "open" else None,
                    **{key: status[key] for key in ("problem", "lapsed", "sign_in_required")},
                }
            case "receipt":
                receipt = self.receipts[fields["of"]] if "of" in fields else self.agent.receipt(key_of(fields["key"]))
                return {"state": receipt.state, "reason": receipt.reason}
            case "subscriptions":
                return {"topics": self.agent.subscriptions()}
            case "receipts":
                return {"receipts": [{"key": key_text(r.key), "state": r.state} for r in self.agent.receipts()]}
        return getattr(self.agent, do)(**fields)

    def fetch(self, id, do, timeout):
        if do == "catch_up":
            say("done", id=id, complete=self.agent.catch_up(timeout))
            return
        for event in (drain := self.agent.drain(timeout)):
            self.show(event)
            event.ack()
        say("done", id=id, complete=drain.complete)

    def fetch_credential(self):
        say("fetch")
        match self.fetched.get():
            case {"failure": "sign-in"}:
                raise mh_agent.SignInRequired
            case {"failure": failure}:
                raise OSError(failure)
            case answer:
                return answer["credential"].encode()

    def show(self, event):
        self.events.append(event)
        say("event", event=len(self.events) - 1, **describe(event))

    def read(self, acknowledge):
        with suppress(mh_agent.AgentClosed):
            try:
                for event in self.agent:
                    is_held = not self.may_read.is_set()
                    self.show(event)
                    if acknowledge == "auto":
                        event.ack()
                    if is_held:
                        self.may_read.wait()
            except mh_agent.AgentEnded as error:
                say("ended", code=str(error).partition(":")[0], text=str(error))


def describe(event):
    kind = type(event).__name__
    fields = {name: getattr(event, name) for name in FIELDS.split() if name in event.__dataclass_fields__}
    fields |= {name: key_text(fields[name]) for name in ("key", "in_reply_to") if name in fields}
    if hasattr(event, "body"):
        fields["body"] = base64.b64encode(event.body).decode()
    return {"kind": KINDS.get(kind, kind.lower()), **fields}


if __name__ == "__main__":
    Adapter(*sys.argv[1:]).run()
