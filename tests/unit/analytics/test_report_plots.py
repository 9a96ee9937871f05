"""The charts are deterministic, keep text as text, and show a tooltip for each value."""

from xml.etree import ElementTree

import matplotlib
import pytest

from roamcast.analytics.report import plots
from roamcast.analytics.report.formatting import count, duration


def texts(svg: str, tag: str) -> list[str | None]:
    return [element.text for element in ElementTree.fromstring(svg).iterfind(f".//{{*}}{tag}")]


@pytest.mark.filterwarnings("error::UserWarning")  # matplotlib warns about missing glyphs
@pytest.mark.parametrize("name", ["$x^2$", r"$\frac{$", r"a\$b", "<b>&amp;", "東京", "שלום"])
def test_a_name_is_drawn_literally(name: str) -> None:
    svg = plots.named([(name, 5, "5 ms")])
    assert texts(svg, "text") == [name, "5 ms"]
    assert texts(svg, "title") == [f"{name}: 5 ms"]


def test_output_does_not_depend_on_earlier_charts_or_user_settings() -> None:
    values = [0, 3, 1_000, *[0] * 21]
    first = plots.hourly(values, count, "deliveries")
    with matplotlib.rc_context({"text.usetex": True, "font.size": 30, "axes.grid": True}):
        assert plots.hourly(values, count, "deliveries") == first
        assert matplotlib.rcParams["font.size"] == 30
    assert texts(first, "title") == ["01:00 to 02:00: 3 deliveries", "02:00 to 03:00: 1,000 deliveries"]


def test_a_line_has_a_dot_for_each_value_even_outside_the_axis() -> None:
    svg = plots.lines([("p50", "p50", [0, None, 10**15, *[None] * 21])], duration)
    dots = ElementTree.fromstring(svg).findall("{*}path[@class='p50 dot']")
    assert len(dots) == 2
    for dot in dots:
        assert "L" in dot.attrib["d"]
        assert 0 <= float(dot.attrib["d"].split()[-1]) <= plots.HEIGHT
