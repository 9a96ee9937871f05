"""Check the database of `mss-station dev --database`."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from urllib.parse import quote, urlencode

import psycopg
from psycopg.conninfo import conninfo_to_dict

from roamcast.mss_station.backend.bridge.database import Database, Unusable
from roamcast.mss_station.setup.env_file import quoted


@dataclass(frozen=True, slots=True)
class CheckedDatabase:
    """A database that has accepted a connection."""

    url: str = field(repr=False)
    """Its address with the password, in a form that a file of variables can hold."""
    description: str
    """Its name and server, for people."""


def check_database(url: str, schema: str) -> CheckedDatabase:
    """Connect once, because a bridge would wait for the database without end. Raises UsageError, Unusable."""
    database = Database(url, schema)
    try:
        with database.connect("dev") as connection:
            info = connection.info
            description = f"{info.dbname} at {info.host}:{info.port}"
    except psycopg.Error as error:
        raise Unusable(
            f"the database cannot be used: {database.explain(error)}; start PostgreSQL, create the database with "
            "createdb, or correct the address, user and password in --database"
        ) from None
    return CheckedDatabase(_writable(url.lstrip("\ufeff").strip()), description)


def _writable(url: str) -> str:
    """Return `url`, or an equivalent with percent-encoding if a file of variables cannot hold it."""
    if quoted(url) is not None:
        return url
    if re.match(r"[\w+]+://", url):
        return quote(url, safe="%:/?@&=,+[]")
    return "postgresql://?" + urlencode(conninfo_to_dict(url), quote_via=quote)
