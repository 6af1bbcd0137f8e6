"""Batches that are sent with ``Client.submit``."""

import pytest

from tests.system.guarantees.items.promise import check_promise
from tests.system.guarantees.items.rows import rows_of
from tests.system.guarantees.items.senders import by_submit


@pytest.mark.parametrize("row", rows_of(by_submit), ids=str)
def test_healthy_items_are_answered(row):
    check_promise(row)
