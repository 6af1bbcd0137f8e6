"""Share the gateway's temporary files with workers on the same machine, so that large bodies do not
travel in messages.

A worker connects to a Unix socket, names its request by a random token, and gets the descriptor of
a file: the one with the upload, or a new one for its response. It may also hand over a file that
the application wants to send. ``protocol/wire/http_messages.py`` describes the messages.
"""

import asyncio
import os
import socket
from contextlib import suppress

from balancer.protocol.wire.http_messages import (
    FILE_ANSWER,
    FILE_OF_APP,
    FILE_QUESTION,
    FILES_SOCKET,
    TOKEN_BYTES,
    FileRange,
)
from balancer.web.gateway.large_bodies.temporary_files import BodyFile, NoRoom, TemporaryFiles
from balancer.web.gateway.large_bodies.unsent_bodies import UnsentBody
from balancer.web.tls_acceptor import PAUSE_S, until_readable

CHECK_INTERVAL_S = 0.5


class RequestFiles:
    """The files that belong to one request. Until ``close``, a worker that runs the request can ask
    for them with ``token``."""

    __slots__ = ("_open_requests", "app_descriptor", "responses", "token", "upload")

    def __init__(self, open_requests: dict[bytes, RequestFiles]) -> None:
        self.token = os.urandom(TOKEN_BYTES)
        self.upload: BodyFile | None = None
        self.responses: list[BodyFile] = []
        """The files that workers have asked for to write their responses to. A worker refers to its
        file by the index in this list."""
        self.app_descriptor: int | None = None
        """The descriptor of a file that the application has returned as its response, if a worker
        has handed one over."""
        self._open_requests = open_requests
        open_requests[self.token] = self

    def part_of(self, content: bytes | FileRange) -> UnsentBody:
        """Return a part of a response, ready to be sent. ``content`` is what the worker has
        replied: the bytes themselves, or their place in one of the files in ``responses``."""
        if isinstance(content, bytes):
            return UnsentBody(len(content), content)
        number, start, size_bytes = content
        return UnsentBody(size_bytes, file=self.responses[number], start_in_file=start)

    def close(self) -> None:
        del self._open_requests[self.token]
        if self.upload is not None:
            self.upload.close()
        for file in self.responses:
            file.close()
        if self.app_descriptor is not None:
            os.close(self.app_descriptor)


class SharedFiles:
    """The Unix socket at which workers get the descriptors of files. Only the user who runs the
    cluster can connect, because the socket is in the cluster's private runtime directory."""

    def __init__(self, runtime_directory: str, files: TemporaryFiles) -> None:
        self._path = os.path.join(runtime_directory, FILES_SOCKET)
        self._files = files
        self._open_requests: dict[bytes, RequestFiles] = {}
        self._answers: set[asyncio.Task[None]] = set()
        self._serving = asyncio.create_task(self._serve())

    def begin_request(self) -> RequestFiles:
        return RequestFiles(self._open_requests)

    async def _serve(self) -> None:
        """Listen on the Unix socket and answer the workers. If the socket's file disappears, as
        when the runtime directory is removed and restored, listen again."""
        while True:
            with suppress(OSError):
                os.unlink(self._path)  # a gateway that has died may have left its socket file
            # If the runtime directory is missing, just try again. The launcher restores the
            # directory, and reports it if that fails.
            with suppress(OSError), socket.socket(socket.AF_UNIX) as listener:
                listener.bind(self._path)
                listener.listen(socket.SOMAXCONN)
                listener.setblocking(False)
                while os.path.exists(self._path):
                    await self._accept(listener)
            await asyncio.sleep(PAUSE_S)

    async def _accept(self, listener: socket.socket) -> None:
        try:
            worker, _ = listener.accept()
        except BlockingIOError:
            with suppress(TimeoutError):
                async with asyncio.timeout(CHECK_INTERVAL_S):
                    await until_readable(listener)
        except OSError:  # for example, the process has run out of file descriptors
            await asyncio.sleep(PAUSE_S)
        else:
            worker.setblocking(False)
            self._answers.add(task := asyncio.create_task(self._answer(worker)))
            task.add_done_callback(self._answers.discard)

    async def _answer(self, worker: socket.socket) -> None:
        with worker, suppress(OSError, NoRoom):
            await until_readable(worker)
            question, given, flags, _ = socket.recv_fds(worker, FILE_QUESTION.size, 1)
            is_whole = len(question) == FILE_QUESTION.size and not flags & socket.MSG_CTRUNC
            token, response_bytes = FILE_QUESTION.unpack(question) if is_whole else (b"", 0)
            request = self._open_requests.get(token)
            if given and (request is None or request.app_descriptor is not None):
                os.close(given[0])
            elif given and request is not None:
                request.app_descriptor = given[0]
                worker.send(FILE_ANSWER.pack(FILE_OF_APP))
            if given or request is None:
                return
            file, number = request.upload, len(request.responses)
            if response_bytes:
                request.responses.append(file := BodyFile(self._files))
                await file.reserve(response_bytes)
            if file is not None and not file.is_closed:
                socket.send_fds(worker, [FILE_ANSWER.pack(number)], [file.fileno()])
