"""The study `s-records`: header sizes of station mail (Manabe et al.), compared with the matrix protocol and SES."""

from __future__ import annotations

from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.studies.reporting import Progress, StudyResult, seed_span
from roamcast.middleware.simulator.studies.s_record_headers import AT_ACK, AT_SEND, PLAIN, HeaderModel, Sizes, Traffic
from roamcast.middleware.simulator.studies.svg import Points, line_chart

NUMBERS = (4, 8, 16, 32)
"""The tested numbers of stations."""
LOADS = (
    ("uniform", 0.2, 0.0),
    ("uniform", 1.0, 0.0),
    ("uniform", 1.0, 0.8),
    ("uniform", 4.0, 0.0),
    ("fanout", 1.0, 0.8),
    ("fanout", 4.0, 0.0),
    ("groups", 1.0, 0.0),
    ("star", 1.0, 0.8),
    ("ring", 4.0, 0.0),
    ("pairs", 4.0, 0.0),
    ("chain", 1.0, 0.8),
)
"""(pattern, rate, reply)."""
MAILS = 2_000
"""Number of measured mails per run."""
CURVES = {
    "fanout, rate 4": ("fanout", 4.0, 0.0),
    "uniform, rate 1": ("uniform", 1.0, 0.0),
    "groups, rate 1": ("groups", 1.0, 0.0),
    "star, rate 1": ("star", 1.0, 0.8),
    "ring, rate 4": ("ring", 4.0, 0.0),
}


def study_records(seeds: range, progress: Progress) -> StudyResult:
    """Tabulate all loads, and chart the variant that stations use."""
    progress.total = len(NUMBERS) * len(LOADS) * len(seeds)
    sums: dict[Traffic, Sizes] = {}
    for number in NUMBERS:
        for pattern, rate, reply in LOADS:
            traffic = Traffic(number, pattern, rate, reply)
            sums[traffic] = Sizes()
            for seed in progress.track(seeds, f"{number} stations, {pattern}, rate {rate:g}"):
                rng = stream(seed, f"headers {number} {pattern} {rate} {reply}")
                sums[traffic].add(HeaderModel(traffic, rng).run(MAILS))
    span = seed_span(seeds)
    broken = any(most > (traffic.stations - 1) ** 2 for traffic, sizes in sums.items() for most in sizes.most.values())
    return StudyResult("\n".join([*_head(span), *(_line(*item) for item in sums.items())]), _chart(sums, span), broken)


def _head(span: str) -> list[str]:
    return [
        f"s-records (mean / maximum) and integers (mean) per header ({span}, {MAILS} mails each)",
        "CMD: Manabe et al., corrected; once: records superseded when sent; acked: when acknowledged (as in stations)",
        " N  pattern  rate reply |           CMD          once         acked    N^2 |   RST    SES   CMD  once acked",
    ]


def _line(traffic: Traffic, sizes: Sizes) -> str:
    number = traffic.stations
    mails = sizes.mails
    means = [sizes.records[form] / mails for form in (PLAIN, AT_SEND, AT_ACK)]
    cells = "".join(
        f"{mean:8.1f} /{sizes.most[form]:4}" for mean, form in zip(means, (PLAIN, AT_SEND, AT_ACK), strict=True)
    )
    ses = number + (number + 1) * sizes.entries / mails
    ints = "".join(f"{number + 3 * mean:6.0f}" for mean in means)
    return (
        f"{number:2}  {traffic.pattern:8}{traffic.rate:5}{traffic.reply:6} |{cells}{number**2:7} |"
        f"{number**2:6}{ses:7.0f}{ints}"
    )


def _chart(sums: dict[Traffic, Sizes], span: str) -> str:
    curves: dict[str, Points] = {"N^2": [(number, number**2) for number in NUMBERS]}
    for name, load in CURVES.items():
        points = ((number, sums[Traffic(number, *load)]) for number in NUMBERS)
        curves[name] = [(number, sizes.records[AT_ACK] / sizes.mails) for number, sizes in points]
    return line_chart(
        f"Mean number of s-records per mail ({span})",
        "stations",
        "records",
        (NUMBERS, (0.5, 1, 10, 100, 1_024)),
        curves,
        is_logarithmic=True,
    )
