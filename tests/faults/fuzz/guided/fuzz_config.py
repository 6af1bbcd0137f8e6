"""A TOML file raises only a ConfigError of one line, and a printed one reads back equal."""

import json
import random

from balancer.config import consistency
from balancer.config.config_error_and_checks import ConfigError
from balancer.config.json_and_toml import from_json, to_json, to_toml
from balancer.config.loading import from_options, load
from balancer.protocol.net.keys import certificate
from tests.faults.fuzz.guided.inputs import file_with

# Open no path that an input names.
consistency.read_secrets = consistency.read_tokens = certificate.Certificate = lambda *_: ()


def read(data):
    with file_with(data) as path:
        return load({"config": path}, [], {})


def in_effect(config):
    return [(one.name, one.count, config.for_pool(one).limits) for one in config.pools]


def check_refusal(error):
    assert len(str(error).encode().splitlines()) == 1


def check(data):
    try:
        config = read(data)
    except ConfigError as error:
        check_refusal(error)
        return
    assert from_json(json.loads(json.dumps(to_json(config)))) == config
    printed = to_toml(config)
    again = read(printed.encode())
    assert to_toml(again) == printed
    assert in_effect(again) == in_effect(config)


_LOCAL = {"handler": "jobs:a", "workers": "0..3", "routes": ["a/*"], "try_timeout": "1m"}
_LOCAL |= {"env": {"A": "1"}, "worker": [{"env": {"B": "2"}}], "max_rss": "1GiB", "overflow": "b"}
_REMOTE = {"name": "b", "endpoints": ["tcp://127.0.0.1:6001-6002"], "weight": 1}
_WEB = {"app": "web:make(1)", "http": "unix:a", "trusted_proxies": "::1", "allowed_hosts": "a:1"}
PRINTED = [
    to_toml(from_options([_LOCAL, _REMOTE], {"dashboard": "[::1]:1", "hedge_after": "p95"})),
    to_toml(from_options([{"handler": "jobs:a", "batch_max": 4, "batch_wait": "5ms"}], _WEB)),
    to_toml(from_options([{"handler": "jobs:a"}], {"key": "/a"})),
]
LINES = sorted({line.removeprefix("# ").encode() for one in PRINTED for line in one.splitlines()})
VALUES = sorted({line.partition(b" = ")[2] for line in LINES})
VALUES += b"0 -1 0.001 1e-9 inf nan 604800 4097 [] {} [1] '' 2024-05-17 00:00:30".split()


def seeds():
    pools = [text[text.index("[[pool]]") :].encode() for text in PRINTED]
    return [*pools, pools[2] * 2, *LINES, b'app = "web:app"\n' + pools[2], b'handlers = ["a:b"]']


def mutate(data, seed):
    """Add a line, remove one, or give one another value."""
    draw, lines = random.Random(seed), data.split(b"\n")
    old = lines[at := draw.choice((0, draw.randrange(len(lines))))]
    changed = old.partition(b" = ")[0] + b" = " + draw.choice(VALUES)
    lines[at : at + 1] = draw.choice([[draw.choice(LINES), old]] * 3 + [[changed], []])
    return b"\n".join(lines)
