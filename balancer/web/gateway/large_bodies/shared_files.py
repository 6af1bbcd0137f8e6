"""Share the temporary files of open requests with local workers, so that large bodies do not
travel in messages. ``wire/http_messages.py`` describes what they ask."""

import asyncio
import os
import socket
from contextlib import suppress

from balancer.web.gateway.large_bodies.temporary_files import BodyFile, NoRoom, TemporaryFiles
from balancer.web.gateway.large_bodies.unsent_bodies import UnsentBody
from balancer.web.tls_acceptor import PAUSE_S, until_readable
from balancer.wire.http_messages import (
    FILE_ANSWER,
    FILE_OF_APP,
    FILE_QUESTION,
    FILES_SOCKET,
    TOKEN_BYTES,
    FileRange,
)

CHECK_INTERVAL_S = 0.5


class RequestFiles:
    """The files of one request. Its workers can ask for them until ``close``."""

    __slots__ = ("_open_requests", "of_app", "responses", "token", "upload")

    def __init__(self, open_requests: dict[bytes, "RequestFiles"]) -> None:
        self.token = os.urandom(TOKEN_BYTES)
        self.upload: BodyFile | None = None
        self.responses: list[BodyFile] = []
        """One for each worker that has asked for a file to write its response to."""
        self.of_app: int | None = None
        """The descriptor of a file that the application has returned."""
        self._open_requests = open_requests
        open_requests[self.token] = self

    def part_of(self, content: bytes | FileRange) -> UnsentBody:
        """Return the part of a response that a worker has sent, or has written to a file."""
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
        if self.of_app is not None:
            os.close(self.of_app)


class SharedFiles:
    """The Unix socket at which workers get the descriptors of files. Only our user can reach it,
    because it is in the runtime directory."""

    def __init__(self, runtime_directory: str, files: TemporaryFiles) -> None:
        self._path = os.path.join(runtime_directory, FILES_SOCKET)
        self._files = files
        self._open_requests: dict[bytes, RequestFiles] = {}
        self._answers: set[asyncio.Task[None]] = set()
        self._serving = asyncio.create_task(self._serve())

    def begin_request(self) -> RequestFiles:
        return RequestFiles(self._open_requests)

    async def _serve(self) -> None:
        """Answer workers. Listen again if the runtime directory was removed and restored."""
        while True:
            with suppress(OSError):
                os.unlink(self._path)  # that of a gateway that has died
            # The launcher reports a directory that it cannot restore.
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
        except OSError:  # no descriptor is left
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
            if given and (request is None or request.of_app is not None):
                os.close(given[0])
            elif given and request is not None:
                request.of_app = given[0]
                worker.send(FILE_ANSWER.pack(FILE_OF_APP))
            if given or request is None:
                return
            file, number = request.upload, len(request.responses)
            if response_bytes:
                request.responses.append(file := BodyFile(self._files))
                await file.reserve(response_bytes)
            if file is not None and not file.is_closed:
                socket.send_fds(worker, [FILE_ANSWER.pack(number)], [file.fileno()])
