"""Which Dask workers an Executor chooses for a call."""

import pickle

import pytest

from balancer.executor.on_dask.annotations import NO_ANNOTATIONS, Annotations
from balancer.executor.on_dask.placement import Placement

A, B, C = (f"tcp://{host}:1" for host in "abc")
PRESENT = {
    A: {"name": 0, "host": "a", "resources": {"GPU": 2}},
    B: {"name": "second", "host": "b", "resources": {"GPU": 1}},
    C: {"name": 2, "host": "c", "resources": {}},
}


def test_a_call_is_not_restricted_unless_an_unfit_machine_is_present():
    assert not Placement(PRESENT, unfit={"tcp://gone:1"}, suspects={A}).choose(NO_ANNOTATIONS)


@pytest.mark.parametrize(
    ("values", "chosen"),
    [
        ({}, {B, C}),
        ({"resources": {"GPU": 1}}, {B}),
        ({"resources": {"GPU": 2}}, set()),
        ({"workers": "second"}, {B}),
        ({"workers": [0, 2]}, {C}),
        ({"workers": [B, "c:1"]}, {B, C}),
        ({"workers": ["a", "b"]}, {B}),
        ({"workers": [A]}, set()),
        ({"workers": [A], "allow_other_workers": True}, {B, C}),
    ],
)
def test_a_call_gets_the_fit_machines_that_its_annotations_allow(values, chosen):
    assert Placement(PRESENT, unfit={A}).choose(Annotations(pickle.dumps(values))) == chosen


@pytest.mark.parametrize(
    ("unfit", "suspects", "chosen"),
    [([], [], {B, C}), ([], [B], {C}), ([], [B, C], {B, C}), ([C], [B], {B}), ([B, C], [A], {A})],
)
def test_a_last_retry_prefers_another_machine_without_a_recent_crash(unfit, suspects, chosen):
    assert Placement(PRESENT, {*unfit}, {*suspects}).choose(NO_ANNOTATIONS, avoided=A) == chosen
