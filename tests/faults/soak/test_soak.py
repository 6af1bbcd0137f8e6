"""The soak passes without trouble, and each kind of trouble alone makes it fail."""

import re
import shutil

import pytest

from tests.faults.soak.run import main
from tests.support.cluster import LONG_TIMEOUTS
from tests.support.processes import PROJECT

pytestmark = pytest.mark.exhaustive

SHORT_RUN = ("--app", "troubled_app:app", "--seconds", "1", "--clients", "2", *LONG_TIMEOUTS)
RECYCLING = ("--max-requests", "1", "--strict-recycling")


@pytest.mark.parametrize(
    ("trouble", "options", "counted"),
    [
        ("none", (), []),
        ("status", (), ["failed requests"]),
        ("result", (), ["failed requests"]),
        pytest.param(
            "none",
            RECYCLING,
            ["workers replaced or out of service"],
            marks=pytest.mark.short_limit,  # the worker must have left when the second is over
        ),
        ("logged warning", (), ["warnings"]),
        ("Python warning", (), ["warnings"]),
    ],
)
def test_each_trouble_is_counted_and_fails_the_run(monkeypatch, capsys, trouble, options, counted):
    monkeypatch.setenv("TROUBLE", trouble)
    exit_code = main([*SHORT_RUN, *options])
    assert re.findall(r"^ *[1-9]\d* ([a-z ]+)$", capsys.readouterr().out, re.M) == counted
    assert exit_code == (1 if counted else 0)


def test_a_run_without_a_request_fails():
    with pytest.raises(AssertionError, match="no request was sent"):
        main([*SHORT_RUN, "--clients", "0"])


def test_the_workers_run_the_product_of_the_given_checkout(monkeypatch, capsys, tmp_path):
    shutil.copytree(PROJECT / "balancer", tmp_path / "balancer")
    shutil.copy(PROJECT / "run_cluster.py", tmp_path)
    monkeypatch.setenv("TROUBLE", "logged warning")
    main([*SHORT_RUN, "--checkout", str(tmp_path)])
    assert f"the product is in {tmp_path}/balancer" in capsys.readouterr().out
