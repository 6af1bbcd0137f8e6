"""Read the description of the function that serves a URL path: its docstring and JSON schemas.

The gateway imports no user code, so it relies on what the workers report.
"""

import json
from collections.abc import Sequence
from functools import lru_cache
from typing import NamedTuple

from balancer.web.gateway.api.request_schemas import (
    ANY_VALUE,
    Schema,
    file_fields,
    is_list,
    sole_choice,
)
from balancer.web.gateway.cluster_paths import ReportedPool


class Description(NamedTuple):
    """The documentation of one handler function, as a worker reports it for the OpenAPI
    document."""

    text: str = ""
    """The docstring; empty if there is none."""
    request: Schema = ANY_VALUE
    answer: Schema = ANY_VALUE
    has_chunks: bool = False
    """True if the handler uses ``yield``. ``answer`` then describes the list of the yielded
    values."""
    media_type: str = ""
    """The content type of the function's result, as set with ``@task(media_type=…)``. Empty if none
    is set."""
    names: Sequence[str] = ()
    """The parameters that a caller can set."""
    by_name: bool = False
    """True if ``request`` describes all these parameters as an object, and not only the first."""

    def form_with_files(self) -> Schema | None:
        """Return the schema of the multipart form in which a caller sends the function's files.
        Return None if the function takes no file, or if its whole payload is a single file."""
        whole = sole_choice(self.request)
        if self.names and is_list(whole):
            whole = {"properties": {self.names[0]: self.request}, "required": self.names[:1]}
        return whole if file_fields(whole) else None

    def query_names(self) -> list[str]:
        """Return the parameters, other than files, that a query can add to a body."""
        files = file_fields(self.request)
        return [name for name in self.names if self.by_name and name not in files]


def description_of(pools: Sequence[ReportedPool], path: str) -> Description:
    """Return what the workers of these pools have reported about the function that serves ``path``.
    A remote worker counts only if no local one has reported. What it has sent may be invalid, so
    this function and each use of its result may raise any exception."""
    local = next((pool.descriptions for pool in pools if pool.descriptions), "")
    remote = next((pool.remote_descriptions for pool in pools if pool.remote_descriptions), "{}")
    by_method = _decoded(local or remote)
    found = by_method.get(path.rpartition("/")[2], by_method.get("", {}))
    description = Description(**{key: found[key] for key in Description._fields if key in found})
    return description if local else description._replace(media_type="")


_decoded = lru_cache(maxsize=32)(json.loads)
