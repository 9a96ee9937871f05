"""The output of `--explain`: a SQL script with a comment above each step."""

from __future__ import annotations

import re
import time
from dataclasses import dataclass, field


@dataclass
class StepRun:
    """One statement that an engine runs. Its time does not include that of the stored tables that it reads."""

    title: str
    sql: str
    """Empty if Python produces the rows."""
    rows: int | None = None
    """None for a view."""
    begun: float = field(default_factory=time.monotonic)

    def text(self) -> str:
        """Describe the statement, which has just ended."""
        rows = "" if self.rows is None else f"{self.rows:,} row{'s' * (self.rows != 1)}, "
        sql = re.sub(r"\s*\n", "\n", self.sql.strip())
        return f"-- {self.title}: {rows}{time.monotonic() - self.begun:.2f} s\n" + (f"{sql};\n" if sql else "")
