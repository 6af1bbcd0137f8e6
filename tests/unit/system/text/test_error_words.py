"""The texts that programs on other machines compare keep their wording."""

from balancer.system.text import error_words


def test_each_text_has_its_wording():
    texts = {name: text for name, text in vars(error_words).items() if name.isupper()}
    assert texts == {
        "NO_WORKER_IS_UP": "no worker is up",
        "IN_THE_QUEUE": "in the queue",
        "STARTING_OR_DOWN": "starting or down",
        "SENT_ONCE": "the request has the option 'once', so it was not sent to another worker",
        "DRAIN_TIMEOUT": "drain_timeout",
        "MAX_BODY": "max_body",
        "TRY_TIMEOUT": "try_timeout",
        "RESULT_TOO_LARGE": r"result of \d+ (bytes|chunks) is above max_body ",
        "NOT_FOR_BATCH": (
            "chunksize is not for a handler with batch(): leave it out, and raise window"
        ),
        "NOT_FOR_GENERATORS": (
            "chunksize is not for a handler that yields: leave it out, or use stream"
        ),
        "WORKER_STOPS": "the worker stops",
        "KEY_REMOVED": "the key was removed from the key file",
        "NOT_MSGPACK": (
            "not msgpack: a payload is one msgpack value, not bare text, JSON or pickle; "
            "in Python, write socket.send(msgpack.packb(value))"
        ),
    }
