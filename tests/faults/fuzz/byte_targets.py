"""The target for the handshakes that our own code reads."""

from contextlib import suppress
from io import BytesIO
from unicodedata import category

from balancer.protocol.wire.encoding import LARGE_BYTES, WireError
from balancer.protocol.wire.zmtp.curve_handshake import check_opening, command_names
from balancer.protocol.wire.zmtp.worker_handshake import examine
from tests.faults.fuzz import samples
from tests.faults.fuzz.damage import damage_bytes


def handshakes(dice):
    """Check the clear part of a CURVE handshake, and the examination of a worker's address."""
    try:
        if dice.random() < 0.3:
            _check_curve_opening(dice)
        else:
            data = damage_bytes(dice, dice.choice(samples.SERVER_OPENINGS))
            with suppress(WireError):
                command_names(data)
            _examine_worker(dice, BytesIO(data))
    except WireError as error:
        _check_is_log_line(error)
        return False
    return True


def _check_curve_opening(dice):
    data = damage_bytes(dice, samples.CURVE_OPENING)
    check_opening(data)
    assert len(data) < 32 or data[12:32].rstrip(b"\0") == b"CURVE", "another mechanism passes"
    try:
        check_opening(data[: dice.randint(0, len(data))])
    except WireError as error:
        raise AssertionError("the start of an accepted opening is refused") from error


def _examine_worker(dice, stream):
    steps = examine(has_key=dice.random() < 0.3)
    step = next(steps)
    with suppress(StopIteration):
        while True:
            assert 0 <= step.read_bytes <= LARGE_BYTES, f"it waits for {step.read_bytes} bytes"
            if dice.random() < 0.03:
                step = steps.throw(TimeoutError())
            elif len(data := stream.read(step.read_bytes)) < step.read_bytes:
                step = steps.throw(EOFError())
            else:
                step = steps.send(data)


def _check_is_log_line(error):
    assert not {"Cc", "Cs"} & set(map(category, str(error))), f"the log would get {str(error)!r}"
    assert len(str(error)) < 300, f"the log would get {len(str(error))} characters"
