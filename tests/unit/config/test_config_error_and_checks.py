"""The checks of an option's name and value, and the errors that they raise."""

import pytest

from balancer.config.config_error_and_checks import ConfigError, check_keys, read_all, read_value
from balancer.config.value_types import NAME, SWITCH


def test_a_value_may_be_a_text_or_a_value_of_toml():
    assert [read_value(SWITCH, value, "here") for value in ("true", False)] == [True, False]
    assert read_all(NAME, ["a", "b"], "here") == ("a", "b")


@pytest.mark.parametrize(
    ("read", "value", "text"),
    [
        (read_value, True, "this option is not a switch; write a value, not true"),
        (read_value, ["a"], "write a string or a number"),
        (read_value, "../a", "'../a' is not a valid name"),
        (read_all, "a", "write a list of strings"),
    ],
)
def test_a_wrong_value_is_refused_with_its_source(read, value, text):
    with pytest.raises(ConfigError, match=f"^here: {text}"):
        read(NAME, value, "here")


@pytest.mark.parametrize(
    ("key", "hint"),
    [("workres", r"did you mean 'workers'\?"), ("zzz", "write one of workers, bind")],
)
def test_an_unknown_option_gets_the_nearest_name_or_all_names(key, hint):
    with pytest.raises(ConfigError, match=f"^here: unknown option '{key}'; {hint}$"):
        check_keys("here", {"bind": 1, key: 1}, ["workers", "bind"])
