"""Checks of a token file and a certificate. No finding contains a secret."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Iterator
from datetime import datetime, timedelta
from pathlib import Path
from typing import Final

from cryptography import x509

from roamcast.mss_station.config.profiles import BACKEND
from roamcast.mss_station.doctor.containment import backend_groups
from roamcast.mss_station.doctor.findings import Check, Finding, Group
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.setup.tokens import ApiToken, Scope
from roamcast.transport.identity.toml_files import read_file

NOTICE: Final = timedelta(days=21)
NOTICE_SHARE: Final = 0.25
"""A short-lived certificate is due in this last share of its life. ACME clients renew it when a third is left."""
_GROUPS: Final = r"\sgroups\s*=(\s*[^,#[:space:]]+\s*,)*\s*[^,#[:space:]]+"
"""The option `groups=` of a token's line, as a pattern for sed."""


def check_tokens(group: Group, path: Path, tokens: Iterable[ApiToken]) -> Iterator[Finding]:
    """Yield the findings on the `enrol` tokens of the file `path`."""
    backends = backend_groups(group)
    for token in tokens:
        if token.scope is not Scope.ENROL:
            continue
        users = token.groups - backends
        if not token.prefix:
            yield Finding(
                Check.TOKEN_PREFIX,
                f"The token {token.label} has no prefix, so it can take any unused host name. With a prefix, it "
                "can no longer enrol or rekey a host with another name, so first check the names that your app uses.",
                (_edit_groups(path, token, f"& prefix={_prefix_for(group, users or token.groups)}"),),
                token.label,
            )
        if users and users != token.groups:
            yield Finding(
                Check.TOKEN_GROUPS,
                f"The token {token.label} enrols both users and backends, so a fault in the login service can give a "
                "user a backend's rights. Give the backends a token of their own.",
                (_edit_groups(path, token, f" groups={','.join(sorted(users))}"),),
                token.label,
            )
        elif not users and token.prefix and not _names_backends(group, token):
            yield Finding(
                Check.TOKEN_GROUPS,
                f"The token {token.label} makes a backend of every host whose name starts with {token.prefix}. Accept "
                "this if those are backends. If they are users, also drop the enrolled ones from that host group.",
                (_edit_groups(path, token, " groups=phones"),),
                token.label,
            )


def _names_backends(group: Group, token: ApiToken) -> bool:
    """Return whether the token's prefix says that it is for backends, or is the whole name of one."""
    own_groups = group.registry.topic_registry.host_groups.groups_of(token.prefix)
    return token.prefix.startswith((BACKEND, *token.groups)) or bool(own_groups & token.groups)


def _edit_groups(path: Path, token: ApiToken, replacement: str) -> str:
    return shlex.join(["sed", "-i", "-E", f"{token.line}s/{_GROUPS}/{replacement}/I", str(path)])


def _prefix_for(group: Group, names: frozenset[str]) -> str:
    """Suggest a prefix: the first word that all members of these host groups share, or else a group's name."""
    members = [host for name in names for host in group.registry.topic_registry.host_groups.members(name)]
    words = {re.split(r"(?<=[._-])", host)[0] for host in members}
    return words.pop() if len(words) == 1 else f"{min(names)}-"


def check_certificate(path: Path, now: datetime) -> Iterator[Finding]:
    """Yield a finding if a certificate of the chain in `path` has ended or ends soon. Raises UsageError."""
    try:
        chain = x509.load_pem_x509_certificates(read_file(path))
    except ValueError:
        raise UsageError(f"{path} has no certificate in PEM format; pass the file that the server presents") from None
    if not (due := [each for each in chain if _is_due(each, now)]):
        return
    first = min(due, key=lambda each: each.not_valid_after_utc)
    end, name = first.not_valid_after_utc, first.subject.rfc4514_string() or "without a name"
    text = f"The certificate {name} {'ended' if end < now else 'ends'} on {end:%Y-%m-%d at %H:%M} UTC. "
    if "O=Let's Encrypt" in chain[0].issuer.rfc4514_string():
        text += "Renew it, and restart its server."
        fix = "certbot renew"
    else:
        text += (
            "If the example deployment made it, run `make-secrets.sh --renew`. Otherwise send its issuer a request, "
            "with the key's file in KEY. Restart the server with the new certificate."
        )
        fix = f'openssl x509 -x509toreq -copy_extensions copy -in {shlex.quote(str(path))} -key "$KEY" -out renewal.csr'
    yield Finding(Check.CERTIFICATE, text, (fix,), str(path))


def _is_due(certificate: x509.Certificate, now: datetime) -> bool:
    start, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    return end - now < min(NOTICE, (end - start) * NOTICE_SHARE)
