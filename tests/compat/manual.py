"""Limit a recorded surface to what the manual of its release shows. Everything else may change in any release."""

from __future__ import annotations

import builtins
import re
from collections.abc import Iterable
from pathlib import Path

from tests.compat.surface import Surface

CODE = re.compile(r"^```.*?^```|`[^`]+`|^#+ [^\n]*", re.DOTALL | re.MULTILINE)
PARAMETER = re.compile(r"(?:keyword|default|requires|subclass of) (\w+)|(\w+) at position")


def _words_in_code(pages: Iterable[Path]) -> set[str]:
    """Return the words in the code blocks, code spans and headings of these pages, with and without their hyphens."""
    code = " ".join(part for page in pages for part in CODE.findall(page.read_text("utf-8")))
    return {word for pattern in (r"\w+", r"[\w-]+", r"\w[\w.]*\w") for word in re.findall(pattern, code)}


class Manual:
    """The pages for users in a source tree."""

    def __init__(self, root: Path) -> None:
        pages = [root / "README.md", *(page for page in root.glob("docs/**/*.md") if page.parent.name != "internals")]
        self.words = _words_in_code(pages)
        self._api_words = _words_in_code(root.glob("docs/generated/*api.md")) | set(dir(builtins))

    def python(self, surface: Surface) -> Surface:
        """Keep the names, members and parameters of the API pages. Of `transport`, only the exports are public."""

        def is_shown(name: str) -> bool:
            module, _, path = name.partition(":")
            if module.startswith("transport."):
                return "." not in path
            first, *members = path.split(".")
            return first in self.words and all(one in self._api_words or one.startswith("__") for one in members)

        def has_shown_name(trait: str) -> bool:
            found = PARAMETER.match(trait)
            return not found or trait.startswith("requires") or (found[1] or found[2]) in self._api_words

        return {name: list(filter(has_shown_name, traits)) for name, traits in surface.items() if is_shown(name)}

    def options(self, surface: Surface) -> Surface:
        """Keep the options that the manual names."""
        return {
            command: [trait for trait in traits if not trait.startswith("--") or trait.split()[0] in self.words]
            for command, traits in surface.items()
        }

    def output(self, surface: Surface) -> Surface:
        """Keep the metrics and the JSON keys that the manual names, and all exit codes."""

        def is_shown(trait: str) -> bool:
            return not trait.startswith("$") or set(re.findall(r"[\w-]+", trait.partition(" is ")[0])) <= self.words

        return {
            name: list(filter(is_shown, traits))
            for name, traits in surface.items()
            if not name.startswith("roamcast_") or self._has_metric(name)
        }

    def _has_metric(self, name: str) -> bool:
        forms = {name, name.removeprefix("roamcast_")}
        return any(form + suffix in self.words for form in forms for suffix in ("", "_total"))
