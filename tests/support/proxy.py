"""A TCP proxy on loopback that limits, delays, slices, freezes and resets connections."""

import asyncio
import contextlib
import math
import socket
import struct
import threading
from collections.abc import Coroutine
from typing import Any

CHUNK_BYTES = 32 * 1024
SLICE_BYTES = 7
SLICE_PAUSE_S = 0.001
SLICED_BYTES_MAX = 512
"""A larger chunk is not sliced, because that would take seconds."""


class Proxy:
    """Copies the connections to ``address`` to the target, such as ``tcp://127.0.0.1:5555``.

    Use it as a context manager. It has its own thread, so it also serves a test with an event loop.
    ``bytes_per_s``, ``latency_s`` and ``is_slicing`` apply to each direction and can be changed.
    """

    def __init__(self, target: str, bytes_per_s: float = math.inf) -> None:
        self.bytes_per_s = bytes_per_s
        self.latency_s = 0.0
        self.is_slicing = False
        self.copied_bytes = 0
        self.accepted = 0
        self.is_holding_back = False
        self._held_back_after_bytes: int | None = None
        self._target = ("127.0.0.1", int(target.rpartition(":")[2]))
        self._is_thawed = asyncio.Event()
        self._is_thawed.set()
        self._connections: set[asyncio.Task[None]] = set()
        self._unnoticed_s = 0.0
        self._half_open: list[socket.socket] = []

    def __enter__(self) -> Proxy:
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._listener.setblocking(False)
        if self.bytes_per_s < math.inf:  # a large buffer would hide the limit from the sender
            self._listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2 * CHUNK_BYTES)
        self.address = f"tcp://127.0.0.1:{self._listener.getsockname()[1]}"
        self._loop = asyncio.new_event_loop()
        self._loop.add_reader(self._listener, self._accept)
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._loop.call_soon_threadsafe(self._loop.remove_reader, self._listener)
        self.reset()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()
        self._listener.close()
        for server in self._half_open:
            server.close()

    def freeze(self) -> None:
        """Hold back all bytes until ``thaw``. The connections stay open."""
        self._run(self._set_frozen(True))

    def hold_back_after(self, size_bytes: int) -> None:
        """Pass on only so many bytes of the next client until ``thaw``, but all of the server's."""
        self._held_back_after_bytes = size_bytes

    def thaw(self) -> None:
        self._run(self._set_frozen(False))

    def reset(self, unnoticed_s: float = 0.0) -> None:
        """End every open connection with a TCP reset. New connections are accepted.

        The target gets its reset ``unnoticed_s`` after the client, and hears nothing until then.
        """
        self._run(self._reset(unnoticed_s))

    def _run(self, coroutine: Coroutine[Any, Any, None]) -> None:
        asyncio.run_coroutine_threadsafe(coroutine, self._loop).result()

    async def _set_frozen(self, is_frozen: bool) -> None:
        self._is_thawed.clear() if is_frozen else self._is_thawed.set()
        self.is_holding_back = False

    async def _reset(self, unnoticed_s: float) -> None:
        self._unnoticed_s = unnoticed_s
        for connection in self._connections:
            connection.cancel()
        await asyncio.gather(*self._connections, return_exceptions=True)

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            client, _ = self._listener.accept()
            self.accepted += 1
            connection = self._loop.create_task(self._serve(client))
            # A task that is cancelled before its start runs none of its code.
            connection.add_done_callback(lambda _: client.close())
            self._connections.add(connection)
            connection.add_done_callback(self._connections.discard)

    async def _serve(self, client: socket.socket) -> None:
        with socket.socket() as server:
            for end in (client, server):
                end.setblocking(False)
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                end.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            try:
                await self._loop.sock_connect(server, self._target)
                async with asyncio.TaskGroup() as directions:
                    directions.create_task(self._copy_from_client(client, server))
                    directions.create_task(self._copy(server, client))
            except* OSError:
                pass  # one end is gone, so the other is reset
            except* asyncio.CancelledError:
                if self._unnoticed_s:
                    self._half_open.append(copy := server.dup())
                    self._loop.call_later(self._unnoticed_s, copy.close)
                raise
            else:
                for end in (client, server):
                    end.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 0, 0))

    async def _copy_from_client(self, client: socket.socket, server: socket.socket) -> None:
        left_bytes, self._held_back_after_bytes = self._held_back_after_bytes, None
        if left_bytes is not None:
            while left_bytes and (data := await self._loop.sock_recv(client, left_bytes)):
                await self._loop.sock_sendall(server, data)
                left_bytes -= len(data)
            self.is_holding_back = True
            while self.is_holding_back:
                await asyncio.sleep(0.01)
        await self._copy(client, server)

    async def _copy(self, source: socket.socket, target: socket.socket) -> None:
        while data := await self._loop.sock_recv(source, CHUNK_BYTES):
            await asyncio.sleep(self.latency_s)
            await self._is_thawed.wait()
            if self.is_slicing and len(data) <= SLICED_BYTES_MAX:
                for begin in range(0, len(data), SLICE_BYTES):
                    await self._loop.sock_sendall(target, data[begin : begin + SLICE_BYTES])
                    await asyncio.sleep(SLICE_PAUSE_S)
            else:
                await self._loop.sock_sendall(target, data)
            self.copied_bytes += len(data)
            await asyncio.sleep(len(data) / self.bytes_per_s)
        target.shutdown(socket.SHUT_WR)
