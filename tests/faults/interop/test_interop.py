"""The program fails when it should."""

import pytest

from tests.faults.interop.__main__ import main
from tests.faults.interop.runs import Tally

RIGHT = {"status": 200, "body": [50, b"ba"], "tried": [{"why": "died"}]}


@pytest.mark.parametrize(
    "change",
    [{"status": 503}, {"body": [49, b"ba"]}, {"tried": []}, {"tried": [{"why": "timeout"}]}],
)
def test_a_reply_that_differs_is_wrong(change):
    tally = Tally("any")
    for reply in (RIGHT, RIGHT | change):
        tally.judge({"number": 50, "data": b"ab"}, reply)
    assert tally == Tally("any", right=1, wrong=1, kills=1)


def test_a_library_that_does_not_load_fails_the_run(tmp_path, capsys):
    assert main(["--libzmq", str(tmp_path / "missing.so")]) == 1
    assert "as worker stopped: the peer ended with code 1" in capsys.readouterr().out


def test_a_run_without_a_kill_is_refused(capsys):
    with pytest.raises(SystemExit, match="2"):
        main(["--libzmq", "libzmq.so.5", "--requests", "0"])
    assert "--requests must be at least 100" in capsys.readouterr().err
