"""Handlers that log and fail as they are told. ``LOGGING`` names their configuration."""

import json
import os
import sys
import threading

CONFIGURATION = os.environ.get("LOGGING")
if CONFIGURATION is not None:
    import logging.config

    if CONFIGURATION == "basic":
        logging.basicConfig(level=logging.INFO)


def configure():
    """Log to stdout and to a file, and disable all loggers that exist."""
    handlers = {
        "out": {"class": "logging.StreamHandler", "stream": "ext://sys.stdout"},
        "file": {"class": "logging.FileHandler", "filename": "own.log"},
    }
    root = {"level": "INFO", "handlers": [*handlers]}
    logging.config.dictConfig({"version": 1, "handlers": handlers, "root": root})


def fail_inside(text):
    raise ValueError(text)


def job(request):
    match request:
        case {"fail": text}:
            print("no line feed", end="")
            fail_inside(text)
        case {"print": value}:
            print(value if isinstance(value, str) else json.dumps(value))
        case {"log": text}:
            logging.getLogger("shop").warning("%s", text, extra={"order": 7})
        case {"thread": text}:
            thread = threading.Thread(target=fail_inside, args=[text])
            thread.start()
            thread.join()
        case "configure":
            configure()
        case "crash":
            os.abort()
    return {"has_logging": "logging" in sys.modules}
