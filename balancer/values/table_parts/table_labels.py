"""Convert single labels of a table that are periods or intervals, or tuples with them.

Such a label is sent as a string, together with a *typed form* from which the reader rebuilds it.
The typed form of a period or interval is a column with this one value, as ``table_columns.py``
writes it. The typed form of a tuple is a list with the typed form of each part, or None for a part
that needs none.
"""

from typing import Any

import pandas

from balancer.values.default_forms import entry_for
from balancer.values.table_parts.table_columns import Form, read_column, write_column

_KINDS = (pandas.Period, pandas.Interval)


def readable_label(label: Any) -> Any:
    """Return the label with a string in place of each period and interval."""
    if type(label) is tuple:
        return tuple([readable_label(part) for part in label])
    return str(label) if _needs_form(label) else label


def typed_form(label: Any) -> Any:
    """Return the typed form of a label, or None if it needs none. Raise Unsendable."""
    if type(label) is tuple:
        parts = [typed_form(part) for part in label]
        return parts if any(parts) else None
    return write_column(pandas.Index([label]), False) if _needs_form(label) else None


def read_label(readable: Any, typed: Any) -> Any:
    if type(typed) is list:
        return tuple([read_label(*pair) for pair in zip(readable, typed, strict=True)])
    return readable if typed is None else read_column(typed)[0]


def _needs_form(label: Any) -> bool:
    return type(label) in _KINDS and entry_for(type(label)) is None


def write_labels(axis: Any, is_packed: bool) -> Form:
    """Return the form of a flat Index. It has the dtype "mixed" if there are periods or intervals
    among other labels, as after ``reset_index()`` or with ``margins=True``."""
    form = write_column(axis, is_packed)
    if form["dtype"] == "object" and _has_period_or_interval(form["values"]):
        typed = [typed_form(label) for label in form["values"]]
        if any(typed):
            values = [readable_label(label) for label in form["values"]]
            form |= {"dtype": "mixed", "values": values, "typed": typed}
    return form


def _has_period_or_interval(labels: Any) -> bool:
    """Return True if any label is a period or an interval, or is a tuple that contains one. This
    avoids a function call for each label, because an index may be long."""
    kinds = {*map(type, labels)}
    if not kinds.isdisjoint(_KINDS):
        return True
    return tuple in kinds and _has_period_or_interval(
        [part for label in labels if type(label) is tuple for part in label]
    )


def read_labels(form: Form) -> Any:
    """Return the values of a form of ``write_labels`` as an array."""
    if form["dtype"] == "mixed":
        values = [*read_label(form["values"], [*form["typed"]])]
        form = form | {"dtype": "object", "values": values}
    return read_column(form)
