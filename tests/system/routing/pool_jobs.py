"""A handler that several pools share."""

import os


def pool_unless(declining):
    """Return the name of this worker's pool, unless that is the pool that must decline."""
    return None if os.environ["POOL"] == declining else os.environ["POOL"]
