"""Which Dask workers an Executor chooses for a call."""

import pickle

import pytest

from balancer.executor.on_dask.annotations import NO_ANNOTATIONS, Annotations
from balancer.executor.on_dask.placement import NOWHERE, Placement

A, B, C = (f"tcp://{host}:1" for host in "abc")
PRESENT = {
    A: {"name": 0, "host": "a", "resources": {"GPU": 2}, "status": "running"},
    B: {"name": "second", "host": "b", "resources": {"GPU": 1}, "status": "running"},
    C: {"name": 2, "host": "c", "resources": {}, "status": "running"},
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


@pytest.mark.parametrize(("unfit", "chosen"), [([], {C}), ([C], {A, B})])
def test_a_last_retry_is_never_restricted_to_a_paused_machine(unfit, chosen):
    present = PRESENT | {B: PRESENT[B] | {"status": "paused"}}
    assert Placement(present, {*unfit}, {C}).choose(NO_ANNOTATIONS, avoided=A) == chosen


@pytest.mark.parametrize(("gpus", "chosen"), [(1, {B}), (2, NOWHERE), (3, set())])
def test_once_a_call_has_run_a_call_for_which_all_machines_are_unfit_waits(gpus, chosen):
    annotations = Annotations(pickle.dumps({"resources": {"GPU": gpus}}))
    (placement := Placement(PRESENT, unfit={A})).record_run(annotations)
    assert placement.choose(annotations) == chosen


def test_a_call_with_other_needs_than_those_that_have_run_does_not_wait():
    small, large = (Annotations(pickle.dumps({"resources": {"GPU": gpus}})) for gpus in (1, 2))
    (placement := Placement(PRESENT, unfit={A})).record_run(small)
    assert placement.choose(large) == set()
