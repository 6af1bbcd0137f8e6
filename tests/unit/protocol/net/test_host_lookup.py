"""A host name is resolved in a thread, and keeps its addresses while the name server is down."""

import socket

import pytest

from balancer.protocol.net.host_lookup import Lookup, needs_lookup
from tests.support.waiting import PATIENCE_S

KNOWN = ["127.0.0.9"]


def hosts_found(monkeypatch, getaddrinfo):
    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    lookup = Lookup("jobs.test", KNOWN)
    lookup.join(PATIENCE_S)
    return lookup.hosts


def test_each_address_is_found_once_and_ipv6_is_in_brackets(monkeypatch):
    found = [(0, 0, 0, "", (host, 0)) for host in ("::1", "127.0.0.1", "::1")]
    assert hosts_found(monkeypatch, lambda *_, **__: found) == ["[::1]", "127.0.0.1"]


@pytest.mark.parametrize(("code", "hosts"), [(socket.EAI_AGAIN, KNOWN), (socket.EAI_NONAME, [])])
def test_known_addresses_are_dropped_only_if_the_name_does_not_exist(monkeypatch, code, hosts):
    def fail(*_, **__):
        raise socket.gaierror(code, "no address")

    assert hosts_found(monkeypatch, fail) == hosts


def test_only_a_name_other_than_localhost_needs_a_lookup():
    hosts = ["jobs.test", "localhost", "127.0.0.1", "[::1]", "[fe80::1%eth0]"]
    assert list(filter(needs_lookup, hosts)) == ["jobs.test"]
