"""Which addresses of ``bind`` are open to every user although HTTP needs a token."""

from types import SimpleNamespace

import pytest

from balancer.config.cluster import Config
from balancer.launcher.announcements import Announcements


@pytest.mark.parametrize(
    ("bind", "key", "fix"),
    [
        ("tcp://127.0.0.1:5555", None, "add --key FILE, or give --bind an ipc:// address"),
        ("tcp://127.0.0.1:5555", "key", None),
        ("ipc://@name", "key", "give --bind an ipc:// address that is a path"),
        ("ipc:///path", None, None),
    ],
)
def test_only_an_open_address_gets_the_warning(bind, key, fix):
    fixes = []
    context = SimpleNamespace(
        config=Config(bind=bind, key=key, http="127.0.0.1:8000", token="token"),
        log=lambda text, level: fixes.append(text.partition("without the token: ")[2]),
        http_socket=None,
        loop=None,
    )
    Announcements(context)._warn_of_bind_without_token()
    assert fixes == ([fix] if fix else [])
