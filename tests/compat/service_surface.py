"""Describe the HTTP API, the monitoring ports, and the commands that `output_surface.py` leaves out."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

from examples.support.ports import free_port
from roamcast.mh_agent import generate_keys
from tests.compat.deployment import FAILOVER, Deployment, request, wait
from tests.compat.output_surface import run_script
from tests.compat.surface import REQUIRES, Surface, json_traits, metrics_surface

TOKENS = {
    "admin": "admin-token-0123456789",
    "login": "login-token-0123456789",
    "logout": "logout-token-0123456789",
    "bridge": "bridge-token-0123456789",
    "nobody": "",
}
TOKEN_FILE = """
{admin} admin label=ops
{login} enrol groups=riders prefix=phone- label=login
{logout} enrol groups=riders prefix=phone- may=revoke,erase label=logout
{bridge} hold label=holds
""".format(**TOKENS)
REQUESTS = """
admin PUT /v1/groups/riders {"hosts": ["ada"]}
login POST /v1/hosts {"name": "phone-1", "public_key": KEY, "groups": ["riders"]}
login POST /v1/hosts/phone-1/rekey {"public_key": KEY}
login GET /v1/hosts/phone-1
login GET /v1/hosts/phone-1/credential
login GET /v1/hosts
nobody GET /v1/hosts
admin POST /v1/hosts {"name": "cyd"}
admin POST /v1/hosts {"name": "ada", "public_key": KEY}
admin POST /v1/hosts {"name": 1}
admin POST /v1/hosts/cyd/revoke
admin POST /v1/hosts {"name": "cyd", "public_key": KEY}
admin GET /v1/hosts?limit=1&after=ada
admin GET /v1/hosts/nobody
admin GET /v1/waiting
admin POST /v1/groups/riders/add {"hosts": ["bob", "nobody"]}
admin POST /v1/groups/riders/drop {"hosts": ["bob"]}
admin GET /v1/groups
admin GET /v1/groups/riders
admin POST /v1/topics {"name": "news", "send": ["ada"], "receive": ["@riders"]}
admin POST /v1/topics/news/grant {"permission": "send", "who": ["bob"], "only": false}
admin POST /v1/topics/news/revoke {"permission": "send", "who": ["bob"]}
admin GET /v1/topics
admin GET /v1/topics/news
admin DELETE /v1/topics/news
admin DELETE /v1/groups/riders
admin PUT /v1/settings/away-max {"value": "14d"}
admin GET /v1/settings
admin GET /v1/settings/away-max
admin POST /v1/settings/away-max/reset
admin POST /v1/sync {"timeout": 50, "stations": ["south"]}
admin POST /v1/invitations {}
admin GET /v1/status
admin GET /v1/status?host=ada
admin GET /v1/directory
nobody GET /healthz
nobody GET /readyz
"""
"""The token, method, path and body of each request. KEY stands for a new public key."""
COMMANDS = """
mss-station health north --json
mss-station health nowhere
mss-station hosts waiting north --json
mss-station hosts enrol-many north names --out many --json
mss-station hosts rekey north dee --out dee.toml --json
mss-station hosts refresh north bob.toml --json
mss-station config sync north --json
mss-station backup north north.backup --json
mss-station restore north.backup restored --alone --json
mss-station bridge missing.toml --database ''
"""
LATER_REQUESTS = """
login POST /v1/hosts/phone-1/erase
logout POST /v1/hosts/phone-1/revoke
logout POST /v1/hosts/phone-1/erase
admin GET /v1/hosts/phone-1
bridge POST /v1/holds {"hosts": ["bob", "nobody"], "seconds": 300}
bridge POST /v1/holds {"hosts": ["bob"], "seconds": -1}
bridge GET /v1/hosts
login POST /v1/holds {"hosts": ["bob"], "seconds": 0}
"""
LATER_COMMANDS = """
mss-station health north --wait 60 --json
mss-station doctor north --json
mss-station hosts erase north dee --json
mss-station host-groups add north backend ada --json
mss-station config apply north open-signup --dry-run --json
mss-station config apply north open-signup --json
mss-station compact restored --json
mss-station hosts erase north --absent 180d --dry-run --json
mss-station hosts erase north --absent 180d --json
mss-station hosts erase north nobody --skip-unknown --json
mss-station hosts revoke north nobody --skip-unknown --json
"""
"""These erase hosts and close the group, so they come after the metrics."""


def describe(group: Deployment) -> Surface:
    """Describe the answers of a new group to the requests and commands above."""
    group.create_group("ada", "bob", settings=FAILOVER)
    group.stop("north")
    station = group.serve("north", "run north")
    relay = group.serve("relay", f"relay north --listen 127.0.0.1:{free_port()}")
    (group.home / "tokens").touch(0o600)
    (group.home / "tokens").write_text(TOKEN_FILE)
    api = group.serve("api", "api north --token-file tokens", "--listen")
    for host in ("ada", "bob"):
        group.attach(host, "north")
    group.call("invoke", "bob", "close")
    group.call("submit", "ada", "send", "bob", b"waiting")
    wait(lambda: group.query("hosts waiting north"), "bob is listed as waiting")
    wait(lambda: request(station, "GET", "/readyz")[0] == 200, "north is ready")

    surface = openapi_surface(json.loads(request(api, "GET", "/openapi.json")[1]))
    surface |= {line: _answer(api, *line.split(maxsplit=3)) for line in REQUESTS.strip().splitlines()}
    (group.home / "names").write_text("dee\n")
    surface |= run_script(group, "running", COMMANDS)
    surface["station GET /"] = [f"status {request(station, 'GET', '/')[0]}"]
    for port in (station, relay):
        surface |= metrics_surface(request(port, "GET", "/metrics")[1])
    group.admin("host-groups add north riders phone-1")
    surface |= {line: _answer(api, *line.split(maxsplit=3)) for line in LATER_REQUESTS.strip().splitlines()}
    group.admin("config set north settings/topic-default '*'")  # `config apply` warns of the topics that stay open
    return surface | run_script(group, "running", LATER_COMMANDS)


def _answer(port: int, user: str, method: str, path: str, body: str = "") -> list[str]:
    status, text = request(port, method, path, body.replace("KEY", json.dumps(generate_keys().public)), TOKENS[user])
    content = json.loads(text) if text.startswith("{") else None
    error = [f"error {content['error']}"] if status >= 400 else []
    return [f"status {status}", *error, *json_traits(content, {"details"})]  # those of `status --json`


def openapi_surface(document: dict[str, Any]) -> Surface:
    """Describe each operation of an OpenAPI document by its parameters, its body and its answers."""
    return {
        f"{method.upper()} {path}": sorted(set(_operation(operation, document["components"]["schemas"])))
        for path, operations in document["paths"].items()
        for method, operation in operations.items()
    }


def _operation(operation: dict[str, Any], schemas: dict[str, Any]) -> Iterator[str]:
    yield f"operation {operation['operationId']}"  # generated clients name their methods after it
    for parameter in operation.get("parameters", ()):
        yield from _schema(parameter["schema"], name := f"{parameter['in']} {parameter['name']}", schemas)
        if parameter.get("required"):
            yield REQUIRES + name
    for name, part in {"body": operation.get("requestBody", {}), **operation["responses"]}.items():
        if part.get("required"):
            yield REQUIRES + name
        for content in part.get("content", {}).values():
            yield from _schema(content["schema"], name, schemas)


def _schema(schema: dict[str, Any], path: str, schemas: dict[str, Any]) -> Iterator[str]:
    if "$ref" in schema:
        yield from _schema(schemas[schema["$ref"].rpartition("/")[2]], path, schemas)
    yield from (f"{path} has {key} {schema[key]}" for key in ("type", "default") if key in schema)
    if path.startswith(("body", "query", "2")):
        yield from (f"{path} may be {value}" for value in schema.get("enum", ()))
    for name in schema.get("required", ()):
        yield f"{REQUIRES}{path}.{name}" if path.startswith("body") else f"{path}.{name} is present"
    for choice in schema.get("anyOf", ()):
        yield from _schema(choice, path, schemas)
    for name, field in schema.get("properties", {}).items():
        yield from _schema(field, f"{path}.{name}", schemas)
    if "items" in schema:
        yield from _schema(schema["items"], f"{path}[]", schemas)
