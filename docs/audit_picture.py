"""Retake docs/audit.png from the report that `python3 dev.py audit` has left.

Run `python -m docs.audit_picture [FOLDER]` with the extras `audit` and `test`, and with Chromium on the path.
"""

from __future__ import annotations

import io
import json
import sys
from pathlib import Path

from PIL import Image

from tests.support.browser import open_page

PICTURE = Path(__file__).with_name("audit.png")


def main(folder: str = "audit-demo") -> None:
    """Save the top of the violated day's page."""
    reports = Path(folder).resolve().glob("audit/*/report.json")
    violated = [path for path in reports if json.loads(path.read_text())["verdict"] == "violated"]
    if not violated:
        sys.exit(f"{folder} has no report of a violation; run `python3 dev.py audit` first")
    with open_page(width=1120, height=975) as page:
        page.goto(violated[0].with_suffix(".html").as_uri())
        shot = Image.open(io.BytesIO(page.screenshot()))
    shot.convert("RGB").quantize(128).save(PICTURE, optimize=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
