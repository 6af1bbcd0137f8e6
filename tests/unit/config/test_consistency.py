"""Advice names an option as its reader writes it: as a flag, or as a keyword of ``Cluster``."""

import re

import pytest

from balancer import Cluster
from balancer.config.cluster import Config


@pytest.mark.parametrize(
    ("options", "fix"),
    [
        ({"try_timeout": 9, "deadline": 5}, "raise Cluster(deadline=...) or lower Cluster(try_"),
        ({"deadline": 90, "deadline_max": 60}, "raise Cluster(deadline_max=...)"),
        ({"hedge_after": 1, "strikes": 1}, "give Cluster(strikes=2) or more"),
        ({"batch_wait": "5ms"}, "set Cluster(batch_max=...) to 2 or more"),
        ({"tls_cert": "cert.pem"}, "Cluster(tls_cert=...) and Cluster(tls_key=...)"),
        ({"tls_cert": "none.pem", "tls_key": "none.pem"}, "give Cluster(tls_cert=...) the path"),
        ({"token": "none.token"}, "give Cluster(token=...) the path of a file"),
        ({"http": "0.0.0.0:8080"}, "add Cluster(tls_cert=FILE), Cluster(tls_key=FILE), Cluster("),
        ({"bind": "tcp://0.0.0.0:5555"}, "add Cluster(key=FILE)"),
    ],
)
def test_a_cluster_refuses_its_options_with_keywords(options, fix):
    with pytest.raises(ValueError, match=re.escape(fix)) as refusal:
        Cluster("json:dumps", **options)
    assert "--" not in str(refusal.value)


@pytest.mark.parametrize(
    ("option", "value", "flag", "keyword"),
    [
        ("stop_grace", None, "--stop-grace", "Cluster(stop_grace=...)"),
        ("ejection", "off", "--ejection off", "Cluster(ejection='off')"),
        ("concurrency", "N", "--concurrency N", "Cluster(concurrency=N)"),
        ("stop_first", True, "--stop-first", "Cluster(stop_first=True)"),
        ("restart", False, "--no-restart", "Cluster(restart=False)"),
    ],
)
def test_a_value_is_shown_with_the_flag_or_the_keyword(option, value, flag, keyword):
    assert Config().where_to_set(option, to=value) == flag
    assert Config(is_embedded=True).where_to_set(option, to=value) == keyword
