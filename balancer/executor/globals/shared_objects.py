"""Find and replace the objects that a value holds directly: its items, its attributes, or a
function's defaults and closure.

Suppose that the user's program has the globals ``cache = {}`` and ``config = {"cache": cache}``,
and a call brings copies of both to a worker. If the worker keeps its own ``cache``, it must also
put that object into the copy of ``config``. Then ``config["cache"] is cache`` stays true, as it is
in the program.
"""

import gc
from types import FunctionType
from typing import Any

from balancer.executor.globals.snapshots import ITEMS_MAX, items_of


def parts_of(value: Any) -> list[Any]:
    """Return the objects that ``replace_parts`` can replace in a value."""
    if type(value) is FunctionType:
        defaults = *(value.__defaults__ or ()), *(value.__kwdefaults__ or {}).values()
        return [*defaults, *gc.get_referents(*value.__closure__ or ())]
    parts = value if type(value) is list else (items_of(value) or {}).values()
    return list(parts) if len(parts) <= ITEMS_MAX else []


def replace_parts(value: Any, by_id: dict[int, Any]) -> None:
    """Replace each object that ``value`` holds directly, and whose id is a key of ``by_id``, with
    the object under that key."""
    if by_id.keys().isdisjoint(map(id, parts_of(value))):
        return
    if type(value) is FunctionType:
        if value.__defaults__:
            value.__defaults__ = tuple(by_id.get(id(one), one) for one in value.__defaults__)
        replace_parts(value.__kwdefaults__, by_id)
        for cell in value.__closure__ or ():
            for content in gc.get_referents(cell):  # an empty cell has none
                cell.cell_contents = by_id.get(id(content), content)
    elif type(value) is list:
        value[:] = [by_id.get(id(one), one) for one in value]
    elif items := items_of(value):
        for key, item in list(items.items()):
            items[key] = by_id.get(id(item), item)
