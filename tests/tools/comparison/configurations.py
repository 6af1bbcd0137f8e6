"""The settings of each cluster: the same 8 workers, routes, weights and keys."""

import getpass
from pathlib import Path

SLOTS = {"old": 2, "new": 2, "text": 4}
"""How many workers each function has. ``old`` and ``new`` share the images 3 : 1."""
WEIGHTS = {"old": 3, "new": 1}

OWN = """\
[[pool]]
handler = "tests.tools.comparison.functions:old"
workers = 2
routes = ["images/*"]
weight = 3

[[pool]]
handler = "tests.tools.comparison.functions:new"
workers = 2
routes = ["images/*"]
weight = 1

[[pool]]
handler = "tests.tools.comparison.functions:text"
workers = 4
routes = ["texts/*"]
"""

GUNICORN = "--workers 1 --worker-class sync --preload --no-control-socket --log-level warning"
"""Each slot has its own gunicorn, so that a key can stay with it. With ``--preload`` a new worker
is a fork, which is ready at once. The control sockets would all have the same path."""


def slots(*functions: str) -> list[str]:
    return [f"{name}-{number + 1}" for name in functions for number in range(SLOTS[name])]


# maxconn 1: a sync worker serves one request at a time, so the others wait in HAProxy for the next
# idle worker. A request is repeated if its connection ended without an answer. It has to be in the
# buffer for that.
HAPROXY = """\
defaults
    mode http
    timeout connect 1s
    timeout client 30s
    timeout server 10s
    timeout queue 10s
    option http-buffer-request
    retries 3
    retry-on conn-failure empty-response response-timeout
    option redispatch 1
    default-server check maxconn 1

frontend http
    bind 127.0.0.1:{port}
    use_backend images if {{ path_beg /images/ }}
    default_backend texts

backend images
    balance roundrobin
{images}

backend texts
{stickiness}
{texts}
"""
HASH = """\
    balance hdr(X-Key)
    hash-type consistent"""
STICK_TABLE = """\
    balance leastconn
    stick-table type string len 64 size 100k expire 30m
    stick on hdr(X-Key)"""


def haproxy(folder: Path, port: int, stickiness: str) -> str:
    def servers(*functions: str) -> str:
        return "\n".join(
            f"    server {slot} unix@{folder}/{slot}.sock weight {_weight(slot)}"
            for slot in slots(*functions)
        )

    images, texts = servers("old", "new"), servers("text")
    return HAPROXY.format(port=port, images=images, texts=texts, stickiness=stickiness)


# max_fails=0: gunicorn replaces a killed worker within 0.1 s, and a server that counts as failed
# would get no requests for at least a second. The zones let the processes of NGINX count together.
NGINX = """\
daemon off;
user {user};
worker_processes auto;
pid {folder}/nginx.pid;
error_log {folder}/nginx.log warn;
events {{}}
http {{
    access_log off;
    client_body_temp_path {folder}/body;
    proxy_temp_path {folder}/proxy;
    fastcgi_temp_path {folder}/fastcgi;
    uwsgi_temp_path {folder}/uwsgi;
    scgi_temp_path {folder}/scgi;
    proxy_connect_timeout 1s;
    proxy_read_timeout 10s;
    proxy_next_upstream error timeout non_idempotent;
    proxy_next_upstream_tries 4;

    upstream images {{
        zone images 64k;
        least_conn;
{images}
    }}
    upstream texts {{
        zone texts 64k;
        hash $http_x_key consistent;
{texts}
    }}
    server {{
        listen 127.0.0.1:{port};
        location /images/ {{ proxy_pass http://images; }}
        location /texts/ {{ proxy_pass http://texts; }}
    }}
}}
"""


def nginx(folder: Path, port: int) -> str:
    def servers(*functions: str) -> str:
        return "\n".join(
            f"        server unix:{folder}/{slot}.sock weight={_weight(slot)} max_fails=0;"
            for slot in slots(*functions)
        )

    images, texts, user = servers("old", "new"), servers("text"), getpass.getuser()
    return NGINX.format(folder=folder, port=port, images=images, texts=texts, user=user)


def _weight(slot: str) -> int:
    return WEIGHTS.get(slot.partition("-")[0], 1)
