"""The words in a reply's error by which a client or the HTTP gateway decides something.

They are part of the wire format: peers of other versions write and read them, so they must not be
reworded. They are not in ``wire/``, because the core writes some and must not import from there.
"""

NO_WORKER_IS_UP = "no worker is up"
"""In a 504: the request did not wait behind others, so the gateway advises no further workers."""
IN_THE_QUEUE = "in the queue"
STARTING_OR_DOWN = "starting or down"
"""In a 504: the request spent its time waiting, so a client advises a timeout that begins later."""
DRAIN_TIMEOUT = "drain_timeout"
"""In a refusal at a stop: the error has advice, which the gateway passes on."""
MAX_BODY = "max_body"
TRY_TIMEOUT = "try_timeout"
"""In any error: a limit of size or time was passed, so a ``map`` advises a lower ``chunksize``."""
NOT_FOR_BATCH = "chunksize is not for a handler with batch(): leave it out, and raise window"
NOT_FOR_GENERATORS = "chunksize is not for a handler that yields: leave it out, or use stream"
"""As the whole error: the worker has refused a chunk without calling its handler."""
