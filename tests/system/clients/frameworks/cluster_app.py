"""A WSGI application that creates a cluster at its import."""

import json
import os
import secrets

from balancer import Cluster
from tests.support.handlers import embedded_jobs as jobs

# The default name comes from the pid, which uWSGI keeps in a reload. If the old cluster is slow to
# end, it still has that name.
name = f"uwsgi-{secrets.token_hex(4)}"
cluster = Cluster(jobs.double, name=name, workers=1, **jobs.LONG_LIMITS)


def application(environ, start_response):
    answer = {"result": cluster.call(21), "pid": os.getpid(), "cluster": cluster.name}
    start_response("200 OK", [("Content-Type", "application/json")])
    return [json.dumps(answer).encode()]
