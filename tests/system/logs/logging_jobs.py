"""Handlers that log and fail as they are told. ``LOGGING`` names their configuration."""

import json
import os
import sys
import threading
from decimal import Decimal

from balancer import current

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


def log_ids_to_file():
    def add_id(record):
        record.id = current().id
        return True

    logging.basicConfig(filename="own.log", format="id=%(id)s")
    logging.root.handlers[0].addFilter(add_id)


class Login:
    def __str__(self):
        return "the password"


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
        case "log ids":
            log_ids_to_file()
        case "log objects":
            extra = {"logins": [Login()], "price": Decimal("1.50"), "_private": 1}
            logging.getLogger("shop").warning("objects", extra=extra)
        case "unpackable":
            return Login()
        case "crash":
            os.abort()
    return {"has_logging": "logging" in sys.modules}
