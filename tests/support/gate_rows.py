"""A pytest plugin that divides the system tier between the gate and ``.ci/run all``.

The rows that a test's marker does not give to the gate get the marker ``exhaustive``. The choice
depends only on the test's table, so it is the same in each run.
"""

from collections import defaultdict

import pytest

MARKERS = {
    "exhaustive": "runs in .ci/run all, but not in the gate",
    "gate_takes_each_value": "the gate runs enough rows to have each value of each parameter",
    "gate_takes_every(step, first=0)": "the gate runs the rows first, first + step, and so on",
}
TESTS_OF_TEST_TOOLS = ("tests/tools/", "tests/system/testing/")


def pytest_addoption(parser):
    meaning = "leave out the tests with the markers exhaustive and style"
    parser.addoption("--gate", action="store_true", help=meaning)


def pytest_configure(config):
    for marker, meaning in MARKERS.items():
        config.addinivalue_line("markers", f"{marker}: {meaning}")


@pytest.hookimpl(tryfirst=True)  # before -m and -k choose tests
def pytest_collection_modifyitems(config, items):
    tables = defaultdict(list)
    for item in items:
        tables[item.nodeid.partition("[")[0]].append(item)
    for rows in tables.values():
        for row in {*rows} - {*_rows_of_the_gate(rows)}:
            row.add_marker(pytest.mark.exhaustive)
    if config.option.gate:
        config.hook.pytest_deselected(items=[*filter(_has_another_step, items)])
        items[:] = [item for item in items if not _has_another_step(item)]


def _has_another_step(item):
    return any(map(item.get_closest_marker, ("exhaustive", "style")))


def _rows_of_the_gate(rows):
    if rows[0].nodeid.startswith(TESTS_OF_TEST_TOOLS):
        return []
    if marker := rows[0].get_closest_marker("gate_takes_every"):
        return rows[marker.kwargs.get("first", 0) :: marker.args[0]] or rows
    if rows[0].get_closest_marker("gate_takes_each_value"):
        return with_each_value(rows)
    return rows


def with_each_value(rows):
    """Return rows that together have each value of each parameter."""
    # The rows of a cross share the objects of their values, which need not be hashable.
    new = {row: {(name, id(value)) for name, value in row.callspec.params.items()} for row in rows}
    chosen = []
    while any(new.values()):
        best = max(rows, key=lambda row: len(new[row]))
        chosen.append(best)
        new = {row: values - new[best] for row, values in new.items()}
    return chosen
