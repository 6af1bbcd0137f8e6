"""All inputs run anew after a setting has changed, and none while it has not."""

from argparse import Namespace
from functools import partial
from threading import Lock

import pytest

from balancer import Journal
from balancer.maps.tracking import Workers
from tests.unit.maps.runs import run


class Model:
    def __init__(self, weight):
        self.weight, self.lock = weight, Lock()

    def predict(self): ...


def array(value):
    return pytest.importorskip("numpy").full(3, value)


def records(value, noise=iter(range(256))):  # noqa: B008
    numpy = pytest.importorskip("numpy")
    found = numpy.full(32, next(noise), "u1").view(numpy.dtype("u1, f8", align=True))
    found[:] = 0, value
    return found


@pytest.mark.parametrize(
    "setting",
    [
        lambda n: {"bound": Model(n).predict},
        lambda n: {"bound": partial(round, array(n))},
        lambda n: {"bound": partial(round, records(n))},
        lambda n: {"bound": partial(round, {"a", str(n)})},
        lambda n: {"bound": partial(round, *[0] * n)},
        lambda n: {"workers": Workers({"initargs[0]": Model(n)})},
    ],
    ids=["method", "array", "records", "set", "a further argument", "initargs"],
)
def test_each_value_has_its_own_results(path, setting):
    assert [run(path, [0], **setting(n))[1] for n in (1, 2, 1, 2)] == [[0], [0], [], []]


def test_a_value_without_a_digest_counts_as_changed(path):
    chain = None
    for _ in range(100_000):
        chain = Model(chain)
    assert [run(path, [0], bound=partial(round, chain))[1] for _ in range(2)] == [[0], [0]]


def test_one_option_of_a_command_line_can_be_ignored(path, capsys):
    def called(journal, **options):
        return run(journal, [0], bound=partial(round, options=Namespace(**options)))[1]

    called(path, workers=1, limit=1)
    assert called(path, workers=2, limit=1) == [0]
    assert "ignore=['options[workers]']" in capsys.readouterr().err
    journal = Journal(path, ignore=["options[workers]"])
    assert [called(journal, workers=3, limit=limit) for limit in (1, 2)] == [[], [0]]
