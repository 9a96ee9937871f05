"""Keep secrets out of a command's errors when a credential or an invitation is passed in the wrong place."""

from __future__ import annotations

import argparse
import re
from typing import Final, NoReturn

from roamcast.transport.url_secrets import HIDDEN, shown

_SECRET: Final = re.compile(r'(secret\s*=\s*")[^"]*|(\brci\d+\.)[\w-]{16,}(?:(?:\s|\\[nr])+[\w-]{16,})*')
"""The secret key of a credential, or an invitation token, which may be wrapped over several lines."""


def redact(message: str) -> str:
    """Return `message` without secret keys and invitation tokens."""
    return _SECRET.sub(rf"\1\2{HIDDEN}", message)


class RedactingParser(argparse.ArgumentParser):
    """An argument parser whose usage errors show no key, token or URL password."""

    def error(self, message: str) -> NoReturn:
        """Print the usage and the redacted message, and exit with code 2."""
        super().error(shown(redact(message)))
