"""A call of a generated notebook gives what the direct call gives at that moment, or is refused."""

import json
import re
from pathlib import Path

import pytest

from tests.system.executor.scripts import output_of

REFUSAL = "RuntimeError: (both )?the Executor's initializer .* changed the global '"


@pytest.mark.parametrize(("has_initializer", "notebooks", "share"), [(0, 4, 1), (1, 24, 0.75)])
def test_a_call_gives_the_direct_calls_result_or_is_refused(has_initializer, notebooks, share):
    command = f"__import__('notebooks').main({notebooks}, {has_initializer})"
    first_line, *warnings = output_of(Path(__file__).parent, {}, "-c", command).splitlines()
    assert warnings == []
    played = json.loads(first_line)

    answered = []
    for cells, outcomes in played:
        for place, seen, expected in outcomes:
            if not re.match(REFUSAL, seen):
                assert seen == expected, "\n".join(cells[:place])
                answered.append(seen)
    calls = sum(len(outcomes) for _, outcomes in played)
    assert len(answered) >= share * calls
    assert sum(one.startswith("[") for one in answered) > calls / 2
