"""The report's charts, drawn by matplotlib as inline SVG.

The SVG has no scripts, links, ids or colours of its own. Marks carry CSS classes, so page.css styles them for light and
dark mode, and each mark has a tooltip with its value. Equal input gives equal output. matplotlib is imported when
the first chart is drawn.
"""

from __future__ import annotations

import io
import math
import warnings
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING
from xml.etree import ElementTree

from roamcast.analytics.report.formatting import duration, shown

if TYPE_CHECKING:
    from matplotlib.artist import Artist
    from matplotlib.axes import Axes

WIDTH = 460
HEIGHT = 190
ROW_HEIGHT = 24
"""Height of one labelled bar with its spacing. All sizes are in SVG user units."""

LABEL_MAX = 18
"""Characters of a bar's label that are shown; the tooltip shows more."""

VISIBLE_SHARE = 0.01
"""Smallest length of a bar as a share of its axis, so that small values stay visible."""

TIME_TICKS = {
    1: "1 µs",
    10: "10 µs",
    100: "100 µs",
    1_000: "1 ms",
    10_000: "10 ms",
    100_000: "100 ms",
    1_000_000: "1 s",
    10_000_000: "10 s",
    60_000_000: "1 min",
    600_000_000: "10 min",
    3_600_000_000: "1 h",
    86_400_000_000: "1 d",
    864_000_000_000: "10 d",
    8_640_000_000_000: "100 d",
}
"""Labels of a logarithmic time axis, by microseconds."""

SVG_NAMESPACE = "http://www.w3.org/2000/svg"

Formatter = Callable[[float], str]


def hourly(values: Sequence[float], formatter: Formatter, unit: str) -> str:
    """Draw one column per hour of the day. `unit` names the counted things in the tooltips."""
    with _chart() as chart:
        shortest = _count_axis(chart.axes, max(values), formatter) * VISIBLE_SHARE
        _hour_axis(chart.axes)
        for hour, value in enumerate(values):
            if value:
                chart.bar(hour + 0.06, 0, 0.88, max(value, shortest), f"{_hour(hour)}: {formatter(value)} {unit}")
        return chart.svg()


def daily(days: Sequence[str], bars: Sequence[tuple[float, str, str] | None], formatter: Formatter) -> str:
    """Draw one column per day. Each is (count, further CSS class, tooltip), or None for a day without data."""
    with _chart() as chart:
        top = _count_axis(chart.axes, max(bar[0] for bar in bars if bar), formatter)
        _day_axis(chart.axes, days)
        for index, bar in enumerate(bars):
            if bar:  # a day without traffic still shows its verdict
                height = max(bar[0], 3 * VISIBLE_SHARE * top)
                chart.bar(index + 0.1, 0, 0.8, height, f"{days[index]}: {bar[2]}", f"bar {bar[1]}")
        return chart.svg()


def lines(
    series: Sequence[tuple[str, str, Sequence[float | None]]], formatter: Formatter, days: Sequence[str] = ()
) -> str:
    """Draw durations on a logarithmic axis. Each series is (name, CSS class, microseconds per hour or per day)."""
    with _chart() as chart:
        axes = chart.axes
        ticks = _time_ticks([value for _, _, values in series for value in values if value is not None])
        axes.set_yticks(*_labels(ticks))
        axes.set_ylim(math.log10(ticks[0]), math.log10(ticks[-1]))
        axes.grid(axis="y")
        if days:
            _day_axis(axes, days)
        else:
            _hour_axis(axes)
        for name, css_class, values in series:
            xs = [hour + 0.5 for hour in range(len(values))]
            ys = [math.nan if value is None else _log_position(value, ticks) for value in values]
            chart.mark(axes.plot(xs, ys)[0], css_class)
            for hour, value in enumerate(values):
                if value is not None:
                    # A line of length zero with round caps is a dot. A marker would need an id and a link.
                    (dot,) = axes.plot([xs[hour]] * 2, [ys[hour]] * 2)
                    chart.mark(
                        dot, f"{css_class} dot", f"{days[hour] if days else _hour(hour)}: {name} {formatter(value)}"
                    )
        return chart.svg()


def histogram(bars: Sequence[Sequence[int]], formatter: Formatter, unit: str) -> str:
    """Draw counts over a logarithmic time axis. Each bar is [from, to, count], in microseconds."""
    with _chart() as chart:
        axes = chart.axes
        shortest = _count_axis(axes, max(count for _, _, count in bars), formatter) * VISIBLE_SHARE
        ticks = _time_ticks([edge for begin, end, _ in bars for edge in (begin, end)])
        axes.set_xticks(*_labels(ticks))
        axes.set_xlim(math.log10(ticks[0]), math.log10(ticks[-1]))
        for begin, end, count in bars:
            left = _log_position(begin, ticks)
            width = max(0.9 * (_log_position(end, ticks) - left), 0.01)
            tooltip = f"{duration(begin)} to {duration(end)}: {formatter(count)} {unit}"
            chart.bar(left, 0, width, max(count, shortest), tooltip)
        return chart.svg()


def named(rows: Sequence[tuple[str, float, str]], reference: tuple[float, str] | None = None) -> str:
    """Draw a horizontal bar for each (name, value, formatted value), and a dashed line at (value, label)."""
    longest = max([value for _, value, _ in rows] + [reference[0] if reference else 0]) or 1
    with _chart(height=len(rows) * ROW_HEIGHT + 38, left=138, right=128) as chart:
        axes = chart.axes
        axes.set(xticks=[], yticks=[], xlim=(0, longest), ylim=(len(rows) - 0.5, -0.5))
        for row, (name, value, text) in enumerate(rows):
            chart.bar(0, row - 0.3, max(value, longest * VISIBLE_SHARE), 0.6, f"{shown(name, 64)}: {text}")
            chart.mark(axes.text(-0.04 * longest, row, shown(name, LABEL_MAX), ha="right", va="center"), "name")
            axes.text(1.65 * longest, row, text, ha="right", va="center")
        if reference:
            value, label = reference
            chart.mark(axes.axvline(value), "mark")
            axes.set_xticks([value], [label])
        return chart.svg()


class _Chart:
    """One matplotlib figure, with the CSS classes and tooltips of its marks."""

    def __init__(self, height: int, left: int, right: int) -> None:
        from matplotlib.figure import Figure

        bottom = 26
        top = 12
        self._figure = Figure(figsize=(WIDTH / 72, height / 72), frameon=False)  # SVG has 72 units per inch
        box = (left / WIDTH, bottom / height, (WIDTH - left - right) / WIDTH, (height - bottom - top) / height)
        self.axes = self._figure.add_axes(box, frameon=False)
        self._marks: dict[str, tuple[str, str]] = {}

    def bar(self, x: float, y: float, width: float, height: float, tooltip: str, css_class: str = "bar") -> None:
        """Add a rectangle in data coordinates."""
        from matplotlib.patches import Rectangle

        self.mark(self.axes.add_artist(Rectangle((x, y), width, height)), css_class, tooltip)

    def mark(self, artist: Artist, css_class: str, tooltip: str = "") -> None:
        """Attach a CSS class and a tooltip to `artist`."""
        group_id = f"mark{len(self._marks)}"
        artist.set_gid(group_id)
        self._marks[group_id] = (css_class, tooltip)

    def svg(self) -> str:
        """Return the figure as an `<svg>` element for an HTML page."""
        for line in self.axes.get_ygridlines():
            self.mark(line, "rule")
        for artist in self._figure.findobj():
            artist.set_clip_on(False)  # a clip path needs an id, which must be unique in the page
        document = io.StringIO()
        self._figure.savefig(document, format="svg")
        drawn = ElementTree.fromstring(document.getvalue())
        root = ElementTree.Element("svg", viewBox=drawn.attrib["viewBox"], role="img", xmlns=SVG_NAMESPACE)
        for group in drawn.iterfind(".//{*}g"):
            css_class, tooltip = self._marks.get(group.get("id", ""), ("", ""))
            for element in [*group.iterfind("{*}path[@d]"), *group.iterfind("{*}text")]:
                copy = _without_style(element)
                if css_class:
                    copy.set("class", css_class)
                if tooltip:
                    ElementTree.SubElement(copy, "title").text = tooltip
                root.append(copy)
        return ElementTree.tostring(root, encoding="unicode")


@contextmanager
def _chart(height: int = HEIGHT, left: int = 54, right: int = 22) -> Iterator[_Chart]:
    """Yield an empty chart with the given margins, independent of the user's matplotlibrc."""
    import matplotlib

    with matplotlib.rc_context(), warnings.catch_warnings():
        matplotlib.rcdefaults()
        matplotlib.rc("svg", fonttype="none")  # text stays text, in the page's font
        matplotlib.rc("text", parse_math=False)  # a host's name may contain dollar signs
        matplotlib.rc("font", size=12)
        matplotlib.rc("axes", axisbelow=True)
        matplotlib.rc("xtick", bottom=False)
        matplotlib.rc("ytick", left=False)
        warnings.filterwarnings("ignore", "Glyph .* missing|Matplotlib currently does not support")
        yield _Chart(height, left, right)


def _without_style(element: ElementTree.Element) -> ElementTree.Element:
    """Copy the geometry and the text of a `<path>` or `<text>`."""
    if "d" in element.attrib:
        steps = [step if step.isalpha() else f"{float(step):.1f}" for step in element.attrib["d"].split()]
        return ElementTree.Element("path", d=" ".join(steps))
    copy = ElementTree.Element("text", {name: f"{float(element.attrib[name]):.1f}" for name in ("x", "y")})
    copy.set("text-anchor", "middle" if "middle" in element.attrib["style"] else "end")
    copy.text = element.text
    return copy


def _count_axis(axes: Axes, largest: float, formatter: Formatter) -> float:
    """Set up the y axis for counts up to `largest`, and return its upper limit."""
    from matplotlib.ticker import MaxNLocator

    ticks = list(MaxNLocator(nbins=3, steps=[1, 2, 5, 10], integer=True).tick_values(0, max(largest, 1)))
    axes.set_yticks(ticks, [formatter(tick) for tick in ticks])
    axes.set_ylim(0, ticks[-1])
    axes.grid(axis="y")
    return float(ticks[-1])


def _hour_axis(axes: Axes) -> None:
    hours = range(0, 25, 6)
    axes.set_xticks(hours, [f"{hour:02}:00" for hour in hours])
    axes.set_xlim(0, 24)


def _day_axis(axes: Axes, days: Sequence[str]) -> None:
    labelled = range(len(days) - 1, -1, -math.ceil(len(days) / 6))
    axes.set_xticks([index + 0.5 for index in labelled], [days[index][5:] for index in labelled])
    axes.set_xlim(0, len(days))


def _hour(hour: int) -> str:
    return f"{hour:02}:00 to {hour + 1:02}:00"


def _time_ticks(values: Sequence[float]) -> list[int]:
    """Return the ticks that enclose all `values`; at least two."""
    ticks = list(TIME_TICKS)
    low = max([i for i, tick in enumerate(ticks[:-1]) if tick <= min(values)], default=0)
    high = min([i for i, tick in enumerate(ticks) if tick >= max(values)], default=len(ticks) - 1)
    return ticks[low : max(high, low + 1) + 1]


def _labels(ticks: Sequence[int]) -> tuple[list[float], list[str]]:
    """Return the positions and texts of as many ticks as have room on an axis."""
    labelled = ticks[:: math.ceil(len(ticks) / 7)]
    return [math.log10(tick) for tick in labelled], [TIME_TICKS[tick] for tick in labelled]


def _log_position(microseconds: float, ticks: Sequence[int]) -> float:
    """Return the position on a logarithmic axis, clamped to the range of `ticks`."""
    return math.log10(min(max(microseconds, ticks[0]), ticks[-1]))
