"""The parts that the audit's HTML pages share. Arguments are HTML unless they are called names."""

from __future__ import annotations

from collections.abc import Sequence
from importlib.resources import files

from roamcast.analytics.report.proof import name

NOTHING = "Nothing was delivered."

ICONS = {
    "clean": '<circle cx="24" cy="24" r="20"/><path d="M15 25l6.5 6.5L34 18"/>',
    "violated": '<path d="M16 4h16l12 12v16L32 44H16L4 32V16z"/><path d="M17 17l14 14M31 17L17 31"/>',
    "undecided": '<path d="M24 5L45 42H3z"/><path d="M24 19v11M24 36v.5"/>',
}
"""The icon of each verdict. They differ in shape as well as in colour."""


def document(title: str, group_name: str, period: str, body: str) -> str:
    """Return a page that has no scripts and loads nothing."""
    css = (files(__package__) / "page.css").read_text("utf-8")
    policy = "default-src 'none'; style-src 'unsafe-inline'"
    return (
        '<!DOCTYPE html>\n<html lang="en">\n<head>\n<meta charset="utf-8">\n'
        f'<meta http-equiv="Content-Security-Policy" content="{policy}">\n'
        '<meta name="viewport" content="width=device-width, initial-scale=1">\n'
        f"<title>{title} – Roamcast audit</title>\n<style>\n{css}</style>\n</head>\n"
        f'<body>\n<main>\n<div class="top"><span>Roamcast delivery audit · group {name(group_name)}</span>'
        f"<span>{period}</span></div>\n{body}</main>\n</body>\n</html>\n"
    )


def banner(verdict: str, sentence: str) -> str:
    """Return the box with which a page opens."""
    return (
        f'<section class="verdict {verdict}"><svg viewBox="0 0 48 48" aria-hidden="true" '
        f'xmlns="http://www.w3.org/2000/svg">{ICONS[verdict]}</svg><h1>{verdict.capitalize()}</h1>'
        f"<p>{sentence}</p></section>"
    )


def key(style: str, text: str) -> str:
    """Return an entry of a legend."""
    return f'<span class="key"><i class="{style}"></i>{text}</span>'


def figure(title: str, note: str, svg: str, nothing: str = NOTHING) -> str:
    """Return a chart with its caption, or the text `nothing` if `svg` is empty."""
    inside = svg or f'<p class="none">{nothing}</p>'
    return f'<figure class="sheet"><figcaption>{title} <span>{note}</span></figcaption>{inside}</figure>\n'


def table(head: Sequence[str], rows: Sequence[Sequence[str]], left: int = 1) -> str:
    """Return a table of HTML cells. The first `left` columns and cells that begin with ¶ are aligned as text."""

    def cell(i: int, text: str, tag: str) -> str:
        style = ' class="left wrap"' if text.startswith("¶") else ' class="left"' if i < left else ""
        return f"<{tag}{style}>{text.removeprefix('¶')}</{tag}>"

    top = "".join(cell(i, text, "th") for i, text in enumerate(head))
    body = "".join("<tr>" + "".join(cell(i, text, "td") for i, text in enumerate(row)) + "</tr>" for row in rows)
    return f'<div class="sheet scroll"><table><thead><tr>{top}</tr></thead><tbody>{body}</tbody></table></div>'
