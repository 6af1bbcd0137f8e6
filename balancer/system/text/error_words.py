"""Phrases that a client, the HTTP gateway or the balancer looks for in the error of a reply.

They are part of the wire format: programs on other machines read them, so a new wording changes the
protocol. They are not in ``protocol/wire/``, because ``router/core/`` writes some of them and must
not import from ``protocol/wire/``.
"""

NO_WORKER_IS_UP = "no worker is up"
"""In a 504 (timeout), this means that the request did not wait behind other requests. The HTTP
gateway then does not advise adding workers."""
IN_THE_QUEUE = "in the queue"
STARTING_OR_DOWN = "starting or down"
"""In a 504 (timeout), either phrase means that the request spent its time waiting for a worker. A
client then advises a kind of timeout that begins only when a worker starts on the request."""
SENT_ONCE = "the request has the option 'once', so it was not sent to another worker"
"""For a web application, the HTTP gateway puts the rule of the request's method in its place."""
DRAIN_TIMEOUT = "drain_timeout"
"""If a stopping cluster refuses a request with this word in the error, the error has advice about
the option ``drain_timeout``, which the HTTP gateway passes on."""
MAX_BODY = "max_body"
TRY_TIMEOUT = "try_timeout"
"""In any error, either word means that a limit on size or time was exceeded. A ``map`` with
``chunksize`` then advises a lower ``chunksize``."""
RESULT_TOO_LARGE = rf"result of \d+ (bytes|chunks) is above {MAX_BODY} "
"""An error that begins with this pattern quotes no exception, so the HTTP gateway shows it."""
NOT_FOR_BATCH = "chunksize is not for a handler with batch(): leave it out, and raise window"
NOT_FOR_GENERATORS = "chunksize is not for a handler that yields: leave it out, or use stream"
"""If either message is the whole error, the worker has refused a request of ``map(chunksize=…)``
without calling its handler, so none of the payloads has run."""
WORKER_STOPS = "the worker stops"
KEY_REMOVED = "the key was removed from the key file"
"""If either message is the whole error of a remote worker's reply, the worker has not called its
handler. The balancer then closes the connection, and sends the request elsewhere."""
NOT_MSGPACK = (
    "not msgpack: a payload is one msgpack value, not bare text, JSON or pickle; "
    "in Python, write socket.send(msgpack.packb(value))"
)
"""If this message is the whole error of a worker's reply, the balancer also logs it, because such a
client may not be able to read the reply."""
