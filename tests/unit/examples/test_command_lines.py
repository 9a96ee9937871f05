"""The examples reject invalid options before they start anything."""

from __future__ import annotations

import pytest

from examples.audit import __main__ as audit
from examples.chat import __main__ as chat
from examples.demo import __main__ as demo
from examples.positions import __main__ as positions

MAINS = {"audit": audit.main, "chat": chat.main, "demo": demo.main, "positions": positions.main}


@pytest.mark.parametrize(
    "command",
    [
        "audit --dir .",
        "audit --dir nowhere --shell",
        "chat --join nowhere",
        "chat --as bob",
        "chat --dir .",
        "demo --hosts 0",
        "demo --stations 99",
        "demo --seconds x",
        "demo --no-such",
        "demo --clusters --stations 4",
        "demo --network 5g",
        "positions --hosts 0",
        "positions --stations 2",
        "positions --rate 21",
        "positions --port -1",
    ],
)
def test_invalid_options_are_a_usage_error(command: str, capsys: pytest.CaptureFixture[str]) -> None:
    name, *arguments = command.split()
    with pytest.raises(SystemExit) as stopped:
        MAINS[name](arguments)
    assert stopped.value.code == 2
    assert "usage" in capsys.readouterr().err


def test_the_demo_audits_with_spark_by_default() -> None:
    options, _ = demo.parse_options(["--audit"])
    assert options.audit == "spark"
