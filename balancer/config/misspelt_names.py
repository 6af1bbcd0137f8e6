"""Find misspelt options and variables, and suggest the right name."""

from collections.abc import Mapping, Sequence
from typing import Any

from balancer.config.checked_values import ConfigError
from balancer.config.option_record import VARIABLE_PREFIX
from balancer.config.options import OPTIONS
from balancer.text.printable_text import quoted

_VARIABLES = {option.variable for option in OPTIONS} | {"CLUSTER_HANDLERS"}
_ALMOST = 0.8
"""Similarity, as difflib's ratio, from which an unknown name is taken for a misspelt option."""


def check_keys(source: str, table: Mapping[str, Any], known: Sequence[str]) -> None:
    for key in table:
        if key not in known:
            import difflib

            nearest = difflib.get_close_matches(key, known, n=1)
            hint = (
                f"the nearest is {nearest[0]!r}" if nearest else f"write one of {', '.join(known)}"
            )
            raise ConfigError(f"{source}: unknown option {quoted(key)}; {hint}")


def check_variables(environ: Mapping[str, str]) -> None:
    """Raise ConfigError for a variable that resembles one of ours, because it is misspelt. Others
    are not meant for us and are ignored."""
    known = {variable.removeprefix(VARIABLE_PREFIX): variable for variable in _VARIABLES}
    for variable in environ:
        if variable.startswith(VARIABLE_PREFIX) and variable not in _VARIABLES:
            import difflib

            name = variable.removeprefix(VARIABLE_PREFIX)
            for nearest in difflib.get_close_matches(name, known, n=1, cutoff=_ALMOST):
                raise ConfigError(f"{variable} is no option; write {known[nearest]}, or unset it")
