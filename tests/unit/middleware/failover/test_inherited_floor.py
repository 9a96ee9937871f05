"""The floor of a device that two stations have bound does not depend on the order of concurrent entries."""

from __future__ import annotations

from functools import partial
from itertools import permutations
from random import Random

import pytest

from roamcast.middleware.model.host_state import HostProgress, HostState, pack_state, unpack_state
from roamcast.middleware.model.rows import Kind, Row
from roamcast.middleware.state.host_rules import after_new_incarnation, after_progress, after_second_binding

HOST = 1 << 32 | 1
OLD, NEW = 7, 8


def state_after(entries):
    state, is_bound = HostState(HOST, floor=(0, 0, 0, 0)), False
    for kind, incarnation, floor in entries:
        row = Row(1, 1, (), 0, kind, HOST, incarnation, 0, (1, 0), 0, None, 0)
        update = HostProgress(HOST, incarnation, floor)
        if kind is Kind.JOIN:
            rule = partial(after_second_binding, is_highest=True) if is_bound else after_new_incarnation
            state = rule(state, row, update)
            is_bound = True
        else:
            is_current = is_bound == (incarnation == NEW)
            state = after_progress(state, update, row, is_current=is_current, covers=lambda *_: False, wall=0)
        state = unpack_state(pack_state(state))
    return state


@pytest.mark.parametrize("seed", range(20))
def test_the_floor_is_its_own_progress_and_what_both_bindings_allow_of_the_old_one(seed):
    rng = Random(seed)
    first, second, old, own = vectors = [(0, *rng.choices(range(1, 9), k=3)) for _ in range(4)]
    kinds = [(Kind.JOIN, NEW), (Kind.JOIN, NEW), (Kind.PROGRESS, OLD), (Kind.PROGRESS, NEW)]
    entries = [(*kind, vector) for kind, vector in zip(kinds, vectors, strict=True)]
    causal = [order for order in permutations(entries) if order.index(entries[0]) < order.index(entries[3])]
    assert {state_after(order).floor for order in causal} == {
        tuple(map(max, own, map(min, old, first, second, strict=False), strict=False))
    }


OLD_PROGRESS, JOIN = (Kind.PROGRESS, OLD, (0, 5, 0)), (Kind.JOIN, NEW, (0, 7, 1))


@pytest.mark.parametrize(
    ("later", "own_floor", "stored_floor", "stored_end"),
    [
        pytest.param([(Kind.JOIN, NEW, ())], (0, 5, 0), b"[0,5,0]", b"", id="unknown join"),
        pytest.param([JOIN], (), b"[0,5,0]", b",0,[],[0,7,1],[],[0]", id="nothing"),
        pytest.param(
            [JOIN, (Kind.PROGRESS, NEW, (0, 2, 1))], (0, 2, 1), b"[0,5,1]", b",0,[],[0,7,1],[],[0,2,1]", id="part"
        ),
        pytest.param([JOIN, (Kind.PROGRESS, NEW, (0, 8, 1))], (0, 8, 1), b"[0,8,1]", b",0,[],[0,7,1]", id="all"),
        pytest.param([JOIN, (Kind.JOIN, NEW, (0, 0, 1))], (0,), b"[0]", b",0,[],[0,0,1]", id="fallen to zero"),
    ],
)
def test_the_own_floor_is_stored_as_release_0_3_0_stores_it(later, own_floor, stored_floor, stored_end):
    state = state_after([OLD_PROGRESS, *later])
    stored = b"[4294967297,%s,2,0,[0,0],1,0,1,false,0,[],[],[],0,[],[],[0,1,0]%s]" % (stored_floor, stored_end)
    assert pack_state(state) == stored
    assert unpack_state(stored) == state
    assert state.own_floor == own_floor
