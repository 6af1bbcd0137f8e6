"""The record of one option, and the flag and variable that follow from its name."""

from typing import Any, NamedTuple

from balancer.config.value_types import ValueType
from balancer.core.limits import Limits

VARIABLE_PREFIX = "CLUSTER_"
CLUSTER, TIME, FAILOVER, BATCHES, BOUNDS = "cluster", "time", "failover", "batches", "limits"
"""The groups in which the help text lists the options."""
_LIMITS = Limits()


class Option(NamedTuple):
    """One option. ``field`` names its field in ``Config`` or ``Limits``, if it has one."""

    name: str
    kind: ValueType
    group: str
    help: str
    field: str = ""
    default: Any = None
    default_text: str = ""
    """Text that describes the default where it is not a plain value."""
    short_flag: str = ""
    in_file: bool = True

    @property
    def flag(self) -> str:
        return "--" + self.name.replace("_", "-")

    @property
    def variable(self) -> str:
        """The name of the environment variable."""
        return VARIABLE_PREFIX + self.name.upper()

    @property
    def shown_default(self) -> str:
        return self.default_text or self.kind.write(self.default)


def limit_option(
    name: str, kind: ValueType, group: str, field: str, help: str, shown: str = ""
) -> Option:
    """Return an option whose field and default are those of ``Limits``."""
    return Option(
        name=name,
        kind=kind,
        group=group,
        help=help,
        field=field,
        default=getattr(_LIMITS, field),
        default_text=shown,
    )
