"""The Dask process takes the launcher's commands, answers its pings, and sends it log lines."""

import asyncio
from unittest.mock import Mock

from balancer.launcher.dask.launcher_link import LauncherLink
from balancer.protocol.control.channel import LOG_BACKLOG_BYTES_MAX, decode_message, encode_message


def sent(writer):
    return [decode_message(call.args[0])["op"] for call in writer.write.call_args_list]


def test_pings_are_answered_commands_are_queued_and_the_launchers_end_is_a_stop():
    kill, writer = {"op": "kill", "worker": "a-1"}, Mock()

    async def receive_two():
        reader = asyncio.StreamReader()
        reader.feed_data(encode_message(kill) + encode_message({"op": "pulse"}))
        reader.feed_eof()
        link = LauncherLink(reader, writer)
        link.listen()
        return [await link.receive(), await link.receive()]

    assert asyncio.run(receive_two()) == [kill, {"op": "stop"}]
    assert sent(writer) == ["pulse"]


def test_a_backlog_drops_log_lines_and_events_but_not_a_failure():
    writer = Mock()
    link = LauncherLink(Mock(), writer)
    for backlog_bytes in (0, LOG_BACKLOG_BYTES_MAX):
        writer.transport.get_write_buffer_size.return_value = backlog_bytes
        link.log("ready")
        link.log_output("a-1", "hello")
        link.publish("ready", "a-1")
        link.fail("no scheduler", 1)
    assert sent(writer) == ["log", "output", "event", "failed", "failed"]
