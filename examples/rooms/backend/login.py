"""The login service: accounts, sign-in, enrolment and sign-out. It also serves the app's files, and sees no line."""

import hashlib
import os
import secrets
import threading
import unicodedata
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Annotated, Any
from urllib.error import HTTPError
from urllib.parse import urlsplit

import attempts
import chat
import hosts
import psycopg
from fastapi import Body, FastAPI, Header, HTTPException, Request, Response
from fastapi.exceptions import RequestValidationError
from fastapi.responses import JSONResponse, PlainTextResponse
from fastapi.staticfiles import StaticFiles
from starlette.middleware.base import RequestResponseEndpoint

HERE = Path(__file__).resolve().parent
DEVICES_MAX = 5
SIGN_INS_PER_DAY = 50
PASSWORD_MIN = 8
FIELD_MAX = 200
DELETED = "Your account has been deleted."
DISPLACED = f"You were signed out here, because your account is in use on {DEVICES_MAX} other devices."
ENROLMENT_COST = timedelta(seconds=2)
"""An enrolment changes the configuration of every station, so it counts as ten requests."""
RELAY = urlsplit(os.environ["ROAMCAST_RELAY"])
POLICY = f"default-src 'self'; connect-src 'self' {RELAY.scheme}://{RELAY.hostname}:*; frame-ancestors 'none'"
"""Any script in the page could read the device's key, so none from elsewhere may run. An open page must
outlast a change of the relay's port."""

Field = Annotated[str, Body(embed=True, max_length=FIELD_MAX, pattern=r"^[^\x00]*$")]
Authorization = Annotated[str, Header()]


def transaction() -> psycopg.Connection[Any]:
    """Return a connection that commits at the end of a `with` block."""
    return psycopg.connect(os.environ["ROAMCAST_DATABASE"])


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    """Create the tables, and run the janitor beside the service."""
    with transaction() as db:
        db.execute((HERE / "schema.sql").read_bytes())
    stopped = threading.Event()
    threading.Thread(target=hosts.run_janitor, args=[stopped], daemon=True).start()
    yield
    stopped.set()


app = FastAPI(lifespan=lifespan, openapi_url=None)


@app.post("/api/sign-up")
def sign_up(name: Field, password: Field, request: Request) -> dict[str, str]:
    """Create an account, and sign in."""
    name, salt = unicodedata.normalize("NFC", name.strip()), secrets.token_bytes(16)
    if not chat.is_name(name):
        raise HTTPException(400, f"A name has 1 to {chat.NAME_MAX} visible characters.")
    if "  " in folded(name):  # a page shows them as one
        raise HTTPException(400, "A name has no two spaces in a row.")
    if len(password) < PASSWORD_MIN:
        raise HTTPException(400, f"A password has at least {PASSWORD_MIN} characters.")
    query = (
        "INSERT INTO chat.accounts (name, folded_name, salt, password_hash) VALUES (%s, %s, %s, %s) "
        "ON CONFLICT DO NOTHING RETURNING id"
    )
    with transaction() as db:
        attempts.charge(db, attempts.sign_up(address_of(request)))
        created = db.execute(query, [name, folded(name), salt, password_hash(password, salt)]).fetchone()
        if not created:
            raise HTTPException(409, "That name is taken.")
        return add_device(db, created[0], name)


@app.post("/api/sign-in")
def sign_in(name: Field, password: Field, request: Request) -> dict[str, str]:
    """Sign in to an account."""
    with transaction() as db:
        found = account_with(db, folded(name), password, request)
        if not found:
            raise HTTPException(403, "The name or the password is wrong.")
        return add_device(db, *found)


@app.post("/api/enrol", response_class=PlainTextResponse)
def enrol(public_key: Field, authorization: Authorization = "") -> str:
    """Return a credential for the device's key. The token alone decides which host that is."""
    with transaction() as db:
        account, _ = device_of(db, authorization)
        db.commit()  # an account is locked before its devices
        charge_enrolment(db, account)
        db.commit()
        _, host = device_of(db, authorization)
        try:
            return hosts.enrol(host, public_key)
        except HTTPError as error:
            raise HTTPException(400 if error.code < 500 else 503, "The key was not enrolled.") from error
        except OSError as error:
            raise HTTPException(503, "The station cannot be reached.") from error


@app.post("/api/check")
def check(id: Field) -> dict[str, object] | None:
    """Say why a login has ended, and whether the device is to discard its unsent lines. Answer null if it has not."""
    with transaction() as db:
        query = "SELECT token_hash NOTNULL, account ISNULL, reason FROM chat.devices WHERE id = %s"
        is_valid, is_deleted, reason = db.execute(query, [id]).fetchone() or (False, False, None)
    if is_valid:
        return None
    return {"reason": DELETED if is_deleted else reason or "The server has ended your sign-in.", "discard": is_deleted}


@app.post("/api/sign-out")
def sign_out(id: Field) -> None:
    """End a login, and have its host revoked. The device asks once its last line has left, with this secret alone."""
    with transaction() as db:
        hosts.sign_out(db, "This device was signed out.", "id = %s", id)


@app.post("/api/delete-account")
def delete_account(request: Request, password: Field = "", authorization: Authorization = "") -> None:
    """Delete the account with its lines, and have all its hosts erased. A token alone is not enough for that."""
    with transaction() as db:
        account, _ = device_of(db, authorization)
        [(name,)] = db.execute("SELECT folded_name FROM chat.accounts WHERE id = %s", [account])
        db.commit()  # an account is locked before its devices
        if not account_with(db, name, password, request):
            raise HTTPException(403, "The password is wrong.")
        db.execute("SELECT FROM chat.accounts WHERE id = %s FOR UPDATE", [account])
        hosts.sign_out(db, DELETED, "account = %s", account)
        db.execute("UPDATE chat.devices SET due = 'erase' WHERE account = %s", [account])
        # Deleting the account deletes its lines. The janitor then erases their copies.
        rooms = "SELECT DISTINCT room, author FROM chat.lines WHERE author = %s"
        db.execute(f"INSERT INTO chat.deleted_authors {rooms}", [account])
        db.execute("DELETE FROM chat.accounts WHERE id = %s", [account])


@app.exception_handler(RequestValidationError)
def refuse_invalid(_request: Request, error: RequestValidationError) -> Response:
    """Name the field, but do not repeat its content, which may be a password."""
    first = error.errors()[0]
    field = first["loc"][-1] if isinstance(first["loc"][-1], str) else "body"
    faults = {"missing": "is missing", "string_too_long": f"has more than {FIELD_MAX} characters"}
    return JSONResponse({"detail": f"The {field} {faults.get(first['type'], 'is not valid')}."}, 422)


@app.exception_handler(attempts.TooMany)
def refuse_excess(_request: Request, error: attempts.TooMany) -> Response:
    """Say when the next attempt is allowed."""
    return JSONResponse({"detail": str(error)}, 429, {"Retry-After": str(error.seconds)})


@app.middleware("http")
async def add_policy(request: Request, call_next: RequestResponseEndpoint) -> Response:
    """Add the content security policy to every response."""
    response = await call_next(request)
    response.headers["Content-Security-Policy"] = POLICY
    response.headers["Cache-Control"] = "no-cache"
    return response


app.mount("/", StaticFiles(directory=HERE.parent / "app/dist", html=True))


def account_with(db: psycopg.Connection[Any], name: str, password: str, request: Request) -> tuple[str, str] | None:
    """Return the id and the name of the account with this folded name and password. Raises TooMany. This commits."""
    counts = attempts.guess(address_of(request), name)
    attempts.charge(db, counts)
    query = "SELECT id, name, salt, password_hash FROM chat.accounts WHERE folded_name = %s"
    account, name, salt, expected = db.execute(query, [name]).fetchone() or ("", "", b"", b"")
    if not secrets.compare_digest(password_hash(password, salt), expected):
        return None
    attempts.refund(db, counts)
    return account, name


def address_of(request: Request) -> str:
    """Return the client's address. Uvicorn takes it from X-Forwarded-For only if it trusts the proxy."""
    return request.client.host if request.client else ""


def add_device(db: psycopg.Connection[Any], account: str, name: str) -> dict[str, str]:
    """Return a new login. If the account has too many devices, the one that was seen least recently is signed out."""
    db.execute("SELECT FROM chat.accounts WHERE id = %s FOR UPDATE", [account])
    recent = "SELECT FROM chat.devices WHERE account = %s AND seen_at > now() - interval '1 day'"
    if db.execute(recent, [account]).rowcount >= SIGN_INS_PER_DAY:
        raise HTTPException(429, "This account has signed in too often. Try again tomorrow.")
    surplus = "SELECT id FROM chat.devices WHERE account = %s AND token_hash NOTNULL ORDER BY seen_at DESC OFFSET %s"
    hosts.sign_out(db, DISPLACED, f"id IN ({surplus})", account, DEVICES_MAX - 1)
    id, token = secrets.token_hex(16), secrets.token_hex(32)
    # The host's name stays in logs, so it says nothing of the user.
    host = os.environ["ROAMCAST_HOST_PREFIX"] + secrets.token_hex(12)
    db.execute(
        "INSERT INTO chat.devices (id, host, account, token_hash) VALUES (%s, %s, %s, sha256(%s))",
        [id, host, account, token.encode()],
    )
    return {"id": id, "user": account, "name": name, "token": token}


def device_of(db: psycopg.Connection[Any], authorization: str) -> tuple[str, str]:
    """Return the account and the host of a request's token. The device cannot be signed out until the commit."""
    query = "SELECT account, host FROM chat.devices WHERE token_hash = sha256(%s) FOR KEY SHARE"
    found = db.execute(query, [authorization.removeprefix("Bearer ").encode()]).fetchone()
    if not found:
        raise HTTPException(401, "You are signed out.")
    return found[0], found[1]


def charge_enrolment(db: psycopg.Connection[Any], account: str) -> None:
    """Count an enrolment against the account's rate limit."""
    try:
        chat.admit(db, account, datetime.now(UTC))
    except chat.Refused as refusal:
        raise HTTPException(429, str(refusal)) from None
    chat.spend(db, account, ENROLMENT_COST)


def folded(name: str) -> str:
    """Return the form in which names are compared."""
    return unicodedata.normalize("NFKC", chat.without_joiners(name).strip()).casefold()


def password_hash(password: str, salt: bytes) -> bytes:
    """Return a hash that is costly to guess."""
    return hashlib.scrypt(password.encode(), salt=salt, n=2**14, r=8, p=5)
