"""The annotation of each option of ``Cluster`` agrees with the numbers that the option takes."""

from contextlib import suppress
from typing import get_args, get_type_hints

import pytest

from balancer.config.config_error_and_checks import ConfigError, read_value
from balancer.config.options import FILE_KINDS
from balancer.embedded.cluster_options import ClusterOptions

HINTS = get_type_hints(ClusterOptions)
OF_NAMES = {"runtime_dir", "key", "tls_cert", "tls_key", "token", "allowed_hosts"}
"""These read any text as the name of a file or a host, also the text of a number."""


@pytest.mark.parametrize("name", sorted(HINTS.keys() - OF_NAMES))
def test_the_annotation_has_just_the_types_that_are_read(name):
    read = {str}
    for value in (True, 1, 0.5, 1e9):
        with suppress(ConfigError):
            read_value(FILE_KINDS[name], value, name)
            read.add(type(value))
    annotated = set(get_args(HINTS[name]) or [HINTS[name]])
    assert read == annotated | ({int} if float in annotated else set())
