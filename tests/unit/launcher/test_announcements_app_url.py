"""The URL of an application whose socket systemd has passed."""

import socket
from types import SimpleNamespace

from balancer.config.loading import load
from balancer.launcher.announcements import Announcements


def test_the_url_is_still_known_when_the_stop_has_closed_the_socket():
    with socket.create_server(("127.0.0.1", 0)) as passed:
        config = load({"app": "main:app"}, [], {})
        announcements = Announcements(SimpleNamespace(config=config, http_socket=passed, loop=None))
        port = passed.getsockname()[1]
    assert announcements.app_url == f"http://127.0.0.1:{port}"
