"""The used bytes of an SQLite file, by table or index. See https://www.sqlite.org/fileformat2.html."""

from __future__ import annotations

import sqlite3
from collections import defaultdict
from contextlib import closing
from pathlib import Path

FILE = "(file)"
"""The owner of the bytes that belong to no table or index."""
HEADER_BYTES = 100
INDEX_INTERIOR, TABLE_INTERIOR, INDEX_LEAF, TABLE_LEAF = 2, 5, 10, 13


def query(path: Path, statement: str) -> list[tuple]:
    """Read from a database without its write-ahead log, and without changing its directory."""
    with closing(sqlite3.connect(f"{path.absolute().as_uri()}?immutable=1", uri=True)) as connection:
        return connection.execute(statement).fetchall()


class Layout:
    """The map of an undamaged file."""

    def __init__(self, path: Path) -> None:
        self.spans: dict[str, dict[str, list[range]]] = defaultdict(dict)
        """The offsets in the file, by owner and part. The cells of the leaves are in the order of their keys."""
        self._data = path.read_bytes()
        self._page_bytes = self._number(16, 2)
        self._usable = self._page_bytes - self._data[20]
        self._add(FILE, "file header", 0, HEADER_BYTES)
        self._add_pointer_maps()
        self._add_freelist()
        roots = query(path, "SELECT name, rootpage FROM sqlite_master WHERE rootpage")
        for owner, root in [("sqlite_master", 1), *roots]:
            self._add_tree(owner, root)

    def having(self, part: str) -> set[str]:
        """Return the owners that have such a part."""
        return {owner for owner, parts in self.spans.items() if part in parts}

    def _add(self, owner: str, part: str, start: int, size: int) -> None:
        if size:
            self.spans[owner].setdefault(part, []).append(range(start, start + size))

    def _start(self, page: int) -> int:
        return (page - 1) * self._page_bytes

    def _number(self, at: int, size: int = 4) -> int:
        return int.from_bytes(self._data[at : at + size])

    def _varint(self, at: int) -> tuple[int, int]:
        """Return a variable-length integer and the offset behind it."""
        value = 0
        for end, byte in enumerate(self._data[at : at + 8], at + 1):
            value = value << 7 | byte & 0x7F
            if byte < 0x80:
                return value, end
        return value << 8 | self._data[at + 8], at + 9

    def _add_pointer_maps(self) -> None:
        pages, entries = len(self._data) // self._page_bytes, self._usable // 5
        if self._number(52):  # the file has auto-vacuum
            for page in range(2, pages, entries + 1):
                self._add(FILE, "pointer map", self._start(page), 5 * min(entries, pages - page))

    def _add_freelist(self) -> None:
        link = 32
        while page := self._number(link):
            link = self._start(page)
            self._add(FILE, "freelist trunk", link, 8 + 4 * self._number(link + 4))

    def _add_tree(self, owner: str, page: int) -> None:
        start = self._start(page)
        header = start or HEADER_BYTES
        kind, count = self._data[header], self._number(header + 3, 2)
        is_leaf = kind in (INDEX_LEAF, TABLE_LEAF)
        level, pointers = ("leaf", header + 8) if is_leaf else ("interior", header + 12)
        self._add(owner, f"{level} header", header, pointers - header)
        self._add(owner, f"{level} pointers", pointers, 2 * count)
        link = header + 1
        while block := self._number(link, 2):
            link = start + block
            self._add(owner, "freeblock header", link, 4)
        for index in range(count):
            cell = start + self._number(pointers + 2 * index, 2)
            self._add(owner, f"{level} cell", cell, self._pass_cell(owner, kind, cell if is_leaf else cell + 4) - cell)
            if not is_leaf:
                self._add_tree(owner, self._number(cell))
        if not is_leaf:
            self._add_tree(owner, self._number(header + 8))

    def _pass_cell(self, owner: str, kind: int, at: int) -> int:
        """Add the overflow pages of the cell whose first integer is at `at`, and return the cell's end."""
        size, at = self._varint(at)
        if kind == TABLE_INTERIOR:
            return at
        if kind == TABLE_LEAF:
            _, at = self._varint(at)
        most = self._usable - 35 if kind == TABLE_LEAF else (self._usable - 12) * 64 // 255 - 23
        if size <= most:
            return at + size
        least, room = (self._usable - 12) * 32 // 255 - 23, self._usable - 4
        if (local := least + (size - least) % room) > most:
            local = least
        link = at + local
        for left in range(size - local, 0, -room):
            link = self._start(self._number(link))
            self._add(owner, "overflow link", link, 4)
            self._add(owner, "overflow content", link + 4, min(left, room))
        return at + local + 4
