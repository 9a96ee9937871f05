"""A login service that lets a device attach for as long as its user's token from the provider is valid."""

import logging
import os
import secrets
import sqlite3
from contextlib import closing
from datetime import UTC, datetime
from typing import Annotated, Any

import httpx
import jwt
from fastapi import Body, Depends, FastAPI, HTTPException
from fastapi.responses import PlainTextResponse
from fastapi.security import HTTPAuthorizationCredentials, HTTPBearer

ISSUER, AUDIENCE = os.environ["OIDC_ISSUER"], os.environ["OIDC_AUDIENCE"]
NEW_DEVICES_PER_DAY = 10

provider = httpx.get(f"{ISSUER.rstrip('/')}/.well-known/openid-configuration").raise_for_status().json()
provider_keys = jwt.PyJWKClient(provider["jwks_uri"], timeout=5)
authorization = {"Authorization": f"Bearer {os.environ['ROAMCAST_TOKEN']}"}
stations = httpx.Client(base_url=os.environ["ROAMCAST_API"], headers=authorization, timeout=20)
app = FastAPI()


def verified(bearer: Annotated[HTTPAuthorizationCredentials, Depends(HTTPBearer())]) -> dict[str, Any]:
    """Return the claims of the request's token. An outage of the provider must not look like a refusal."""
    token = bearer.credentials
    try:
        key = provider_keys.get_signing_key_from_jwt(token)
        options: jwt.types.Options = {"require": ["exp", "sub"], "verify_iat": False}  # the provider's clock may lead
        return jwt.decode(token, key, ["RS256", "ES256"], options, issuer=ISSUER, audience=AUDIENCE)
    except jwt.PyJWKClientConnectionError:
        raise HTTPException(503, "The provider does not answer. Try again later.") from None
    except jwt.PyJWTError as error:
        raise HTTPException(401, f"Sign in again: {error}") from None


def host_of(user: str, device: str) -> str:
    """Return the host of a user's device. Its name is stored before the enrolment, so a repetition finds it."""
    with closing(sqlite3.connect("devices.db", autocommit=True)) as db:
        db.execute("CREATE TABLE IF NOT EXISTS devices (user, device, host UNIQUE, day, PRIMARY KEY (user, device))")
        db.execute(
            """INSERT OR IGNORE INTO devices SELECT ?, ?, ?, date()
            WHERE (SELECT count(*) FROM devices WHERE user = ? AND day = date()) < ?""",
            [user, device, f"phone-{secrets.token_hex(12)}", user, NEW_DEVICES_PER_DAY],
        )
        for (host,) in db.execute("SELECT host FROM devices WHERE user = ? AND device = ?", [user, device]):
            return str(host)
    raise HTTPException(429, "This account has too many new devices. Try again tomorrow.")


@app.post("/enrol", response_class=PlainTextResponse)
def enrol(
    claims: Annotated[dict[str, Any], Depends(verified)],
    device: Annotated[str, Body(pattern=r"^[\w.-]{1,64}$")],
    public_key: Annotated[str, Body(pattern=r"^[!-~]{40}$")],
) -> str:
    """Enrol a device, or renew its login. Return a credential that ends with the token."""
    host = host_of(claims["sub"], device)
    login = {"public_key": public_key, "valid_until": datetime.fromtimestamp(claims["exp"], UTC).isoformat()}
    try:
        answer = stations.post("/v1/hosts", json={"name": host, "groups": ["phones"], **login})
        if answer.status_code == 409 and answer.json()["error"] == "name_taken":  # the device has a new key
            answer = stations.post(f"/v1/hosts/{host}/rekey", json=login)
    except httpx.TransportError:
        raise HTTPException(503, "The stations do not answer. Try again later.") from None
    if answer.is_error:
        logging.getLogger(__name__).error("the stations have refused %s: %s", host, answer.text)
        if answer.status_code == 409:
            raise HTTPException(403, "This device was revoked. Sign in with a new device id and key.")
        # The cause may be the stations' configuration, so the device must keep its key and its outbox.
        raise HTTPException(503, "The device was not enrolled. If this lasts, tell your administrator.")
    return str(answer.json()["credential"])
