"""Keep secrets out of a command's errors when a credential or an invitation is passed in the wrong place."""

from __future__ import annotations

import argparse
import re
from collections.abc import Sequence
from typing import Any, Final, NoReturn

from roamcast.transport.url_secrets import HIDDEN, redact_urls

_SECRET: Final = re.compile(r'(secret\s*=\s*")[^"]*|(\brci\d+\.)[\w-]{16,}(?:(?:\s|\\[nr])+[\w-]{16,})*')
"""The secret key of a credential, or an invitation token, which may be wrapped over several lines."""


def redact(message: str) -> str:
    """Return `message` without secret keys and invitation tokens."""
    return _SECRET.sub(rf"\1\2{HIDDEN}", message)


class RedactingParser(argparse.ArgumentParser):
    """An argument parser whose usage errors show no key, token or URL password."""

    def parse_args(self, args: Sequence[str] | None = None, namespace: Any = None) -> Any:  # type: ignore[override]
        """Parse the command line. Unrecognized arguments are not shown if they may hold a secret.

        An unquoted credential arrives as separate words, and `redact` cannot recognise its key among them.
        """
        options, unrecognized = self.parse_known_args(args, namespace)
        if any("secret" in argument or "password" in argument for argument in unrecognized):
            self.error("unrecognized arguments (not shown: they may contain a secret); pass a credential by its path")
        if unrecognized:
            self.error(f"unrecognized arguments: {' '.join(unrecognized)}")
        return options

    def error(self, message: str) -> NoReturn:
        """Print the usage and the redacted message, and exit with code 2."""
        super().error(redact_urls(redact(message)))
