"""The table of options agrees with the defaults and the limits of the core."""

from balancer.config.cluster import Config
from balancer.config.options import OPTIONS
from balancer.protocol.default_limits import Limits
from tests.unit.config.configuring import configure


def test_the_table_shows_the_defaults_that_apply() -> None:
    config = Config()
    for option in OPTIONS:
        if option.field and not option.default_text:
            assert option.kind.read(option.shown_default) == option.value_in(config), option.name


def test_every_limit_that_a_person_may_set_has_an_option() -> None:
    internal = {
        "has_default_limit",
        "has_default_deadline",
        "cancel_grace_s",
        "try_start_min_s",
        "retry_budget_window_s",
        "retry_budget_per_worker",
    }
    internal |= {"ejection_tries", "ejection_max_s", "once_ids_limit", "tries_per_hedge"}
    fields = {option.field for option in OPTIONS} | {"on_empty_next_pool"}
    assert configure(on_empty="next_pool").limits.on_empty_next_pool
    assert set(Limits.__dataclass_fields__) - internal <= fields
