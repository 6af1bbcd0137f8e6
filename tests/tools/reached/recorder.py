"""Record each function of the product when this process first calls it.

A copy of this file is imported at the start of each Python, so it imports nothing that is not
loaded already. A record is an empty folder, named ``module:function:line``. It is made at once, so
SIGKILL loses none. Unlike a line in a file, it needs no free descriptor, and ignores RLIMIT_FSIZE.
"""

import sys
from os import mkdir

TYPE_CHECKING = False
if TYPE_CHECKING:
    from types import CodeType

TOOL_ID = 4
"""One of the ids that ``sys.monitoring`` does not reserve for debuggers, coverage or profilers."""


def start(project: str, records: str) -> None:
    """Record the calls of the code below the folder ``project`` in the folder ``records``."""
    monitoring = sys.monitoring
    if monitoring.get_tool(TOOL_ID):
        return  # In a virtual environment, Python reads each .pth file twice.
    product = f"{project}/balancer/", f"{project}/workers/"

    def on_start(code: CodeType, offset: int) -> object:
        path = code.co_filename
        if path.startswith(product):
            module = path.removeprefix(f"{project}/").removesuffix(".py").replace("/", ".")
            function = code.co_qualname.replace(".<locals>", "")
            try:  # noqa: SIM105 (contextlib is not loaded yet)
                mkdir(f"{records}/{module}:{function}:{code.co_firstlineno}")
            except OSError:  # usually, another process has made this record
                pass
        return monitoring.DISABLE

    monitoring.use_tool_id(TOOL_ID, "reached functions")
    monitoring.register_callback(TOOL_ID, monitoring.events.PY_START, on_start)
    monitoring.set_events(TOOL_ID, monitoring.events.PY_START)
