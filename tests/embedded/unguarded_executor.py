"""The same mistake as in ``unguarded.py``, with an Executor and without cloudpickle."""

import sys

sys.modules["cloudpickle"] = None  # type: ignore[assignment]

from balancer import Executor  # noqa: E402

with Executor(2) as executor:
    print(list(executor.map(abs, range(100))))
