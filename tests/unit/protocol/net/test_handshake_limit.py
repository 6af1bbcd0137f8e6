"""The limit for open handshakes."""

from balancer.protocol.net.handshake_limit import HandshakeLimit


def test_the_oldest_handshake_of_the_busiest_host_is_evicted():
    limit = HandshakeLimit(3)
    for number, host in enumerate(["calm", "busy", "busy"]):
        assert not limit.is_full
        limit.add(number, host, now=float(number))
    assert limit.is_full
    assert limit.next_to_evict() == 1
    assert limit.older_than(2.0, now=3.0) == [0, 1]
    assert (limit.remove(1), limit.remove(1)) == ("busy", "")
    assert not limit.is_full
