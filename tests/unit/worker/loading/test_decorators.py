"""A decorator that only passes its arguments on is told from one that may supply some."""

import pytest

from balancer.worker.loading.decorators import passes_arguments_on


def wrappers_of(function):
    def passing(*args, **kwargs):
        return function(*args, **kwargs)

    def supplying(*args, **kwargs):
        return function("own", *args, **kwargs)

    def storing(*args, **kwargs):
        kwargs["b"] = "own"
        return function(*args, **kwargs)

    def fixed(request):
        return function(request, "own")

    for wrapper in (wrappers := [passing, supplying, storing, fixed]):
        wrapper.__wrapped__ = function
    return wrappers


@pytest.mark.slow
@pytest.mark.parametrize(
    ("is_trusted", "names"), [(False, ["passing"]), (True, ["passing", "supplying", "storing"])]
)
def test_the_source_decides_unless_every_wrapper_with_args_is_trusted(is_trusted, names):
    found = [one for one in wrappers_of(max) if passes_arguments_on(one, is_trusted=is_trusted)]
    assert [wrapper.__name__ for wrapper in found] == names
