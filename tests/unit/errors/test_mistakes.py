"""Which errors are mistakes in the code."""

import pytest

from balancer.errors.mistakes import EVERYWHERE, HERE, kind_of_mistake

OF_DJANGO = "type('ImproperlyConfigured', (Exception,), {'__module__': 'django.core.exceptions'})"


@pytest.mark.parametrize(
    ("code", "kind"),
    [
        ("def f(:", EVERYWHERE),
        ("hoem", EVERYWHERE),
        ("import no_such_module", EVERYWHERE),
        ("from os import hoem", EVERYWHERE),
        ("import os; os.hoem", EVERYWHERE),
        ("dict.as_veiw", EVERYWHERE),
        ("import os; os.environ['NO_SUCH_SECRET']", HERE),
        ("import os; os.getenv('NO_SUCH_SECRET').strip()", HERE),
        ("open('/no/such/file')", HERE),
        ("raise ImportError('libcuda.so.1: cannot open shared object file')", HERE),
        ("len()", HERE),
        (f"raise {OF_DJANGO}", HERE),
        ("raise ValueError('no free memory on the GPU')", ""),
        ("raise RuntimeError('CUDA out of memory')", ""),
        ("raise ConnectionRefusedError", ""),
        ("raise BlockingIOError", ""),
        ("raise SystemExit(1)", ""),
    ],
)
def test_the_kind_of_a_mistake(code, kind):
    with pytest.raises(BaseException) as raised:  # noqa: PT011
        exec(code, {"__name__": "views"})
    assert kind_of_mistake(raised.value) == kind
