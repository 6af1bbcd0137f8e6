"""Read what the workers of a pool have reported about the function behind a path."""

import json
from collections.abc import Mapping
from functools import lru_cache
from typing import Any, NamedTuple

from balancer.web.gateway.arguments.signature import Signature
from balancer.web.gateway.cluster_paths import ClusterPaths, ReportedPool
from balancer.web.gateway.request_schemas import ANY_VALUE, Schema


class Description(NamedTuple):
    """The documentation of one handler function, as a worker reports it for the OpenAPI
    document."""

    text: str = ""
    """The docstring; empty if there is none."""
    request: Schema = ANY_VALUE
    answer: Schema = ANY_VALUE
    has_chunks: bool = False
    """True if the handler uses ``yield``. The answer is then a list."""
    media_type: str = ""
    """That option of the function's ``@task``."""
    form: Schema = ANY_VALUE
    """The schema of the function's parameters as an object, if a form can fill them by name
    although ``request`` does not describe an object."""
    signature: Mapping[str, Any] = {}
    """How the function takes its arguments: the fields of a ``Signature``, without the schema."""

    def to_signature(self) -> Signature:
        return Signature(self.form or self.request, **self.signature)


def descriptions_at(paths: ClusterPaths, path: str) -> list[Description]:
    """Return the descriptions of the handlers that serve a path, as far as they are known."""
    return [description_in(one, path) for one in paths.serving(path) if one.descriptions]


def description_in(pool: ReportedPool, path: str) -> Description:
    by_method = _decoded(pool.descriptions or "{}")
    return Description(**by_method.get(path.rpartition("/")[2], by_method.get("", {})))


_decoded = lru_cache(maxsize=32)(json.loads)
