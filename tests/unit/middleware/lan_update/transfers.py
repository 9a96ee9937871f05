"""Steps and queries for tests in which many entries pass between the nodes of a `Lan`."""

from __future__ import annotations

KEYS = [f"k{number}" for number in range(60)]


def behind(lan, name):
    return lan.up[name].catch_up.behind()


def count(lan, name):
    return sum(lan.get(name, key) is not None for key in KEYS)


def write_all(lan, name):
    lan.act(name, lambda node: [node.put(key, b"1") for key in KEYS])


def step_until(lan, condition):
    while not condition():
        lan.deliver_packet(*lan.wire.pop(0)[1])


def missed(make_lan, *absent, writer="a", **settings):
    """Return nodes a, b and c, of which the `absent` ones are down and lack `KEYS`. No queue remembers those."""
    lan = make_lan("a", "b", "c", entries_max=5, **settings)
    lan.stop(*absent)
    write_all(lan, writer)
    lan.deliver()
    lan.restart(*lan.up)
    lan.run(lan.settings.silent_after)
    return lan


def cut_short(lan):
    """Let c get a part of the keys from a, which then stops."""
    lan.cut("b")
    lan.start("c")
    step_until(lan, lambda: count(lan, "c") >= 10)
    lan.stop("a")
    lan.wire.clear()
    lan.cut()
