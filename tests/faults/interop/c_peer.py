"""Relay messages through any libzmq since 2.1, or czmq: ``c_peer.py KIND LIBRARY ROLE ADDRESS``.

``peers.py`` describes the lines on standard input and output.
"""

import ctypes
import os
import sys
from ctypes import byref, c_int, c_int64, c_size_t, c_void_p

REQ, REP, RCVMORE = 3, 4, 13
MessageStruct = c_int64 * 16
"""Larger than zmq_msg_t of every version."""


def checked(result):
    if result is None or result == -1:
        raise OSError(os.strerror(ctypes.get_errno()))
    return result


def pointer_from(function, *arguments):
    function.restype = c_void_p
    return c_void_p(checked(function(*arguments)))


def version_from(function):
    parts = c_int(), c_int(), c_int()
    function(*map(byref, parts))
    return ".".join(str(part.value) for part in parts)


class Libzmq:
    def __init__(self, library, is_worker, address):
        self.name = f"libzmq {version_from(library.zmq_version)}"
        self._library = library
        is_2 = self.name.startswith("libzmq 2.")
        self._send = library.zmq_send if is_2 else library.zmq_sendmsg
        self._receive = library.zmq_recv if is_2 else library.zmq_recvmsg
        self._more = c_int64() if is_2 else c_int()
        context = pointer_from(library.zmq_init, 1)
        self._socket = pointer_from(library.zmq_socket, context, REP if is_worker else REQ)
        checked((library.zmq_bind if is_worker else library.zmq_connect)(self._socket, address))

    def send(self, data):
        library, message = self._library, MessageStruct()
        checked(library.zmq_msg_init_size(message, c_size_t(len(data))))
        ctypes.memmove(pointer_from(library.zmq_msg_data, message), data, len(data))
        checked(self._send(self._socket, message, 0))
        library.zmq_msg_close(message)

    def receive_frame(self):
        """Return the next frame, and whether another follows."""
        library, message = self._library, MessageStruct()
        library.zmq_msg_init(message)
        checked(self._receive(self._socket, message, 0))
        start = pointer_from(library.zmq_msg_data, message)
        data = ctypes.string_at(start, library.zmq_msg_size(message))
        library.zmq_msg_close(message)
        size = c_size_t(ctypes.sizeof(self._more))
        checked(library.zmq_getsockopt(self._socket, RCVMORE, byref(self._more), byref(size)))
        return data, self._more.value


class Czmq:
    def __init__(self, library, is_worker, address):
        self.name = f"czmq on libzmq {version_from(library.zmq_version)}"
        self._library = library
        create = library.zsock_new_rep if is_worker else library.zsock_new_req
        self._socket = pointer_from(create, address)

    def send(self, data):
        frame = pointer_from(self._library.zframe_new, data, c_size_t(len(data)))
        checked(self._library.zframe_send(byref(frame), self._socket, 0))

    def receive_frame(self):
        library = self._library
        frame = pointer_from(library.zframe_recv, self._socket)
        start = pointer_from(library.zframe_data, frame)
        data = ctypes.string_at(start, library.zframe_size(frame))
        has_more = library.zframe_more(frame)
        library.zframe_destroy(byref(frame))
        return data, has_more


def print_last_frame(socket):
    has_more = True
    while has_more:
        data, has_more = socket.receive_frame()
    print(data.hex(), flush=True)


def main(kind, path, role, address):
    library = ctypes.CDLL(path, use_errno=True)
    socket = {"libzmq": Libzmq, "czmq": Czmq}[kind](library, role == "worker", address.encode())
    print(socket.name, flush=True)
    if role == "worker":
        print_last_frame(socket)
    for line in sys.stdin:
        socket.send(bytes.fromhex(line))
        print_last_frame(socket)


if __name__ == "__main__":
    main(*sys.argv[1:])
