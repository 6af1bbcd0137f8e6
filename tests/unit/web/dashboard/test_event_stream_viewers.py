"""The queues of those who follow the stream of events."""

import asyncio

from balancer.web.dashboard.event_stream import BACKLOG_MAX, Viewers, encode


def test_a_slow_viewer_is_dropped_and_the_others_are_not():
    async def publish():
        viewers = Viewers()
        slow, quick = viewers.read(viewers.add([])), viewers.read(viewers.add([]))
        await anext(quick)
        for number in range(BACKLOG_MAX + 5):
            message = encode("state", {"n": number})
            viewers.publish([message])
            assert await anext(quick) == message
        assert await anext(slow, None) is None

    asyncio.run(publish())
