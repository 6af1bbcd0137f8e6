"""The question for the exit code of a remote worker, and its answer."""

import pytest

from balancer.protocol.wire.encoding import WireError
from balancer.protocol.wire.zmtp.curve_handshake import GREETING
from balancer.protocol.wire.zmtp.exit_question import ask, encode_answer, name_in, name_of
from balancer.protocol.wire.zmtp.kill_order import encode_order, new_token

TOKEN = new_token()
NAME = name_of(TOKEN)
QUESTION = next(ask(NAME)).to_send


def test_the_question_names_the_link_without_its_token():
    assert name_in(QUESTION) == NAME != name_of(new_token())
    assert TOKEN[-8:] not in QUESTION


@pytest.mark.parametrize(
    "received", [GREETING, QUESTION[:-1], encode_order(TOKEN)], ids=["plain", "cut", "kill"]
)
def test_other_bytes_are_no_question(received):
    assert name_in(received) is None


@pytest.mark.parametrize("code", [0, 7, 255, -11])
def test_the_answer_has_the_exit_code(code):
    steps, answer = ask(NAME), GREETING + encode_answer(code)
    assert next(steps).read_bytes == len(answer)
    with pytest.raises(StopIteration) as end:
        steps.send(answer)
    assert end.value.value == code


@pytest.mark.parametrize("failure", [EOFError, TimeoutError])
def test_a_missing_answer_is_an_error_of_the_wire(failure):
    steps = ask(NAME)
    next(steps)
    with pytest.raises(WireError, match="no exit code"):
        steps.throw(failure())
