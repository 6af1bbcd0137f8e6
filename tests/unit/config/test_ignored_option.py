"""``req_rep_only`` is accepted wherever an option can be given, and changes nothing."""

import pytest

from balancer.cli.arguments import NothingToRun, parse_cluster
from balancer.config.loading import from_options, load
from tests.unit.config.configuring import JOB, configure, from_file


@pytest.mark.parametrize("flag", ["--req-rep-only", "--no-req-rep-only"])
def test_the_flag_does_nothing(flag):
    assert parse_cluster([flag, JOB]) == parse_cluster([JOB])


def test_the_help_does_not_name_it(capsys):
    with pytest.raises(NothingToRun):
        parse_cluster(["--help"])
    text = capsys.readouterr().out
    assert "--preload" in text
    assert "req-rep" not in text


def test_the_key_does_nothing(tmp_path):
    assert from_file(tmp_path, "req_rep_only = true", JOB) == from_file(tmp_path, "", JOB)


def test_the_variable_does_nothing():
    assert load({}, [JOB], {"CLUSTER_REQ_REP_ONLY": "true"}) == configure(JOB)


def test_the_keyword_does_nothing():
    pools = [{"handler": JOB}]
    assert from_options(pools, {"req_rep_only": True}) == from_options(pools, {})
